package settings

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/zkcompat/kerberos"
)

const (
	kerberosZooCfg = `clientPort=2181
authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider
kerberos.removeHostFromPrincipal=true
zookeeper.kerberos.removeRealmFromPrincipal=true
security.auth_to_local=RULE:[2:$1] DEFAULT
superUser=admin
`
	kerberosJAAS = `/* The first section; { is for clients. */
Client { x.Krb5LoginModule required keyTab="/wrong"; };
Server {
  com.sun.security.auth.module.Krb5LoginModule required // principal="wrong"
  useKeyTab=true keyTab = "/etc//zk;1.keytab"
  principal="zookeeper/one@A";
};`
)

func tempFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(slashTempPaths(text)), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestKerberosSettingsAreReadFromZooCfgAndJAAS(t *testing.T) {
	t.Setenv("KRB5_CONFIG", tempFile(t, "[libdefaults]\n# default_realm = X\n default_realm = B\n"))
	s, _, err := parse(t, kerberosZooCfg+"sessionRequireClientSASLAuth=true\n",
		"--jaas-config", tempFile(t, kerberosJAAS))
	if err != nil {
		t.Fatal(err)
	}
	want := kerberos.Config{
		Keytab: "/etc//zk;1.keytab", Principal: "zookeeper/one@A", Realm: "B", RemoveHost: true,
		AuthToLocal: "RULE:[2:$1] DEFAULT", MaxSkew: kerberos.DefaultMaxSkew,
	}
	if zk := s.ServerConfig().ZK; s.kerberos.config != want || zk.Kerberos == nil ||
		zk.SASLSuperUser != "admin" {
		t.Errorf("settings = %+v and %+v, want %+v and the super user admin",
			s.kerberos.config, zk, want)
	}
	if len(s.Notes) != 1 ||
		!strings.HasSuffix(s.Notes[0], " zookeeper.kerberos.removeRealmFromPrincipal") {
		t.Errorf("notes = %q, want one about removeRealmFromPrincipal", s.Notes)
	}

	s, _, err = parse(t, kerberosZooCfg)
	if err != nil || !strings.Contains(strings.Join(s.Notes, "\n"), "as --jaas-config") {
		t.Errorf("without a keytab: notes = %q, %v, want advice to use --jaas-config",
			s.Notes, err)
	}
}

func TestKerberosErrorsNameRemedy(t *testing.T) {
	t.Setenv("KRB5_CONFIG", tempFile(t, ""))
	for _, c := range []struct{ zooCfg, jaas, want string }{
		{"sasl.serverconfig=Other", kerberosJAAS, `--jaas-section to one of ["Client" "Server"]`},
		{"kerberos.removeHostFromPrincipal=True", kerberosJAAS, "lower case"},
		{"", `Server { x.Krb5LoginModule required useTicketCache=true; };`, "--kerberos-keytab"},
		{"", `Server { x.Krb5LoginModule required keyTab="${dir}/k"; };`, "Java property"},
		{"", `Server { x.DigestLoginModule required user_bob="secret"; };`, "--sasl-users"},
		{"", `Server { x.LdapLoginModule required; };`, "not supported"},
		{"", `Server { x.DigestLoginModule required user_bob "secret"; };`, "invalid syntax"},
		{"", `Server { x.Krb5LoginModule required; }`, "invalid syntax"},
		{"", `}`, "invalid syntax"},
	} {
		_, _, err := parse(t, "clientPort=2181\n"+c.zooCfg, "--jaas-config", tempFile(t, c.jaas))
		if err == nil || !strings.Contains(err.Error(), c.want) ||
			strings.Contains(err.Error(), "secret") {
			t.Errorf("%+v: error = %v, want the remedy and no password", c, err)
		}
	}
	_, _, err := parse(t, "kerberos-remove-host: true\n")
	if err == nil || !strings.Contains(err.Error(), "need --kerberos-keytab") {
		t.Errorf("a setting without a keytab = %v, want an error that names --kerberos-keytab",
			err)
	}
}
