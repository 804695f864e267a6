//go:build foreign && linux

package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/process"
)

// kdc is an MIT Kerberos KDC for the realm STRATA.TEST that runs on loopback from a private
// directory. It needs the Debian packages krb5-kdc and krb5-admin-server.
type kdc struct{ dir string }

func (k kdc) file(name string) string { return filepath.Join(k.dir, name) }

// command returns a command that uses only this KDC's configuration and ticket cache.
func (k kdc) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(os.Environ(), "KRB5_CONFIG="+k.file("krb5.conf"),
		"KRB5_KDC_PROFILE="+k.file("krb5.conf"), "KRB5CCNAME=FILE:"+k.file("tickets"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// run runs a command and returns its standard output.
func (k kdc) run(t *testing.T, name string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 4*waitTimeout)
	defer cancel()
	var stderr strings.Builder
	cmd := k.command(ctx, name, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s%s", cmd, err, out, &stderr)
	}
	if stderr.Len() > 0 {
		t.Logf("%s: %s", name, process.Tail(stderr.String(), 10))
	}
	return string(out)
}

// export gives a principal a new key of one encryption type, and appends it to a keytab.
func (k kdc) export(t *testing.T, keytab, principal, etype string) {
	t.Helper()
	k.run(t, "/usr/sbin/kadmin.local", "ktadd", "-k", k.file(keytab), "-e", etype+":normal",
		principal)
}

func startKDC(t *testing.T, principals ...string) kdc {
	t.Helper()
	k := kdc{t.TempDir()}
	writeFile(t, k.file("krb5.conf"), fmt.Sprintf(`[libdefaults]
default_realm = STRATA.TEST
dns_lookup_kdc = false
dns_lookup_realm = false
dns_canonicalize_hostname = false
qualify_shortname = ""
rdns = false
udp_preference_limit = 1
[realms]
STRATA.TEST = {
  kdc = %[1]s
  kdc_listen = %[1]s
  kdc_tcp_listen = %[1]s
  database_name = %[2]s/principals
  key_stash_file = %[2]s/stash
}
[logging]
default = FILE:%[2]s/log
`, freePort(t), k.dir))
	k.run(t, "/usr/sbin/kdb5_util", "create", "-s", "-P", "master password")
	for _, name := range principals {
		k.run(t, "/usr/sbin/kadmin.local", "addprinc", "-randkey", name)
	}
	process.StartForTest(t, k.command(t.Context(), "/usr/sbin/krb5kdc", "-n"), process.Options{})
	return k
}

// kazoo requests mutual authentication, and the Java client does not. Each client prints its
// identity and whether it can read /hbase and /alice.
func TestJavaAndKazooClientsAuthenticateWithKerberos(t *testing.T) {
	const (
		aes256, aes256SHA2 = "aes256-cts-hmac-sha1-96", "aes256-cts-hmac-sha384-192"
		// The clients request different service principals.
		javaService, kazooService = "zookeeper/localhost", "zookeeper/127.0.0.1"
	)
	k := startKDC(t, javaService, kazooService, "hbase/host1", "alice")
	for _, keytab := range []string{"stale.keytab", "zk.keytab"} {
		k.export(t, keytab, javaService, aes256)
		k.export(t, keytab, kazooService, aes256SHA2)
	}
	k.run(t, "/usr/sbin/kadmin.local", "setstr", kazooService, "session_enctypes", aes256SHA2)
	k.export(t, "clients.keytab", "hbase/host1", aes256)
	k.export(t, "clients.keytab", "alice", aes256)
	kinit := func() error {
		return k.command(t.Context(), "kinit", "-kt", k.file("clients.keytab"), "alice").Run()
	}
	until(t, "the KDC issues a ticket", kinit)

	// The member uses ZooKeeper's files, and the agents use flags.
	t.Setenv("KRB5_CONFIG", k.file("krb5.conf"))
	jaas := func(section, keytab, principal string) string {
		writeFile(t, k.file(section), fmt.Sprintf(`%s {
  com.sun.security.auth.module.Krb5LoginModule required
  useKeyTab=true storeKey=true keyTab=%q principal=%q;
};`, section, k.file(keytab), principal))
		return k.file(section)
	}
	writeFile(t, k.file("zoo.cfg"), "kerberos.removeHostFromPrincipal=true\n"+
		"kerberos.removeRealmFromPrincipal=true\nsessionRequireClientSASLAuth=true\n")
	writeFile(t, k.file("users.yaml"), "hbase: secret\n")
	start := func(name string, login []string, args ...string) *member {
		m := newMember(t, name, append(args, "--bind", freePort(t))...)
		m.StartForTest(t)
		m.waitReady(t)
		login = append([]string{"--members", m.Bind}, login...)
		for _, user := range []string{"hbase", "alice"} {
			k.run(t, binary, append([]string{"set", "/" + user, "private"}, login...)...)
			k.run(t, binary,
				append([]string{"acl", "set", "/" + user, "sasl:" + user + ":r"}, login...)...)
		}
		return m
	}
	m := start("one", nil, "--config", k.file("zoo.cfg"), "--sasl-users", k.file("users.yaml"),
		"--jaas-config", jaas("Server", "zk.keytab", "*"))
	agentWith := func(m *member, keytab string, args ...string) *member {
		return startAgent(t, cluster{m}, append(args, "--kerberos-keytab", k.file(keytab))...)
	}
	short := []string{"--kerberos-remove-host", "--kerberos-remove-realm"}
	// Only a member that trusts its whole host accepts the principals that an agent forwards.
	open := start("open", nil, "--insecure-members")
	agent, stale := agentWith(open, "zk.keytab", short...), agentWith(open, "stale.keytab")
	// Members do not accept the Kerberos identities of an agent that has credentials.
	memberFlags, agentFlags := tlsFlags(t)
	restricted := agentWith(start("secured", agentFlags, memberFlags...), "zk.keytab",
		slices.Concat(short, agentFlags)...)

	expect := func(got string, want ...string) {
		t.Helper()
		if !slices.Equal(strings.Split(strings.TrimSpace(got), "\n"), want) {
			t.Errorf("the client printed:\n%swant:\n%s", got, strings.Join(want, "\n"))
		}
	}
	expect(k.run(t, "java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
		"-cp", "/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-nop.jar",
		"-Djava.security.krb5.conf="+k.file("krb5.conf"),
		"-Djava.security.auth.login.config="+jaas("Client", "clients.keytab", "hbase/host1"),
		"-Dzookeeper.server.principal="+javaService,
		"testdata/kerberos/Client.java", m.ZK, agent.ZK, stale.ZK),
		"sasl:hbase hbase denied", "sasl:hbase hbase denied", "rejected")
	kazoo := func(options string, addresses ...string) string {
		t.Helper()
		return k.run(t, "python3",
			append([]string{"testdata/kerberos/client.py", options}, addresses...)...)
	}
	const gssapi = `{"mechanism": "GSSAPI"}`
	expect(kazoo(gssapi, m.ZK, agent.ZK, stale.ZK, restricted.ZK),
		"sasl:alice denied alice", "sasl:alice denied alice", "rejected",
		"x509:CN=web denied denied")
	expect(kazoo(`{"mechanism": "DIGEST-MD5", "username": "hbase", "password": "secret"}`,
		m.ZK, agent.ZK), "sasl:hbase hbase denied", "rejected")
	if log := stale.Log(); !strings.Contains(log, "no key in the keytab decrypts") {
		t.Errorf("the agent with the stale keytab logged:\n%s", log)
	}

	// A new key takes effect without a restart.
	k.export(t, "stale.keytab", kazooService, aes256)
	until(t, "the KDC issues a new ticket", kinit)
	until(t, "the agent reloads its keytab", func() error {
		if got := kazoo(gssapi, stale.ZK); got != "sasl:alice@STRATA.TEST denied denied\n" {
			return fmt.Errorf("the client printed %q", got)
		}
		return nil
	})
}
