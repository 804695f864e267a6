package settings

import (
	"errors"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/zkcompat/kerberos"
)

// kerberosSettings holds the flags that configure Kerberos authentication.
type kerberosSettings struct {
	config                kerberos.Config
	jaasFile, jaasSection string
}

func (s *kerberosSettings) register(f *pflag.FlagSet) {
	c := &s.config
	f.StringVar(&c.Keytab, "kerberos-keytab", "", "keytab `FILE` with the service's keys, which enables Kerberos (SASL GSSAPI) for ZooKeeper clients; reloaded on change")
	f.StringVar(&c.Principal, "kerberos-principal", "", "accept only tickets for this service `PRINCIPAL`, such as zookeeper/HOST@REALM (default: any principal in the keytab)")
	f.StringVar(&c.Realm, "kerberos-realm", "", "`REALM` to which the DEFAULT rule applies (default: with --jaas-config, default_realm in krb5.conf; otherwise the keytab's realm)")
	f.StringVar(&c.AuthToLocal, "kerberos-auth-to-local", "DEFAULT",
		"`RULES` that map Kerberos principals to short names (zookeeper.security.auth_to_local)")
	f.BoolVar(&c.RemoveHost, "kerberos-remove-host", false,
		"omit the host from Kerberos identities (kerberos.removeHostFromPrincipal)")
	f.BoolVar(&c.RemoveRealm, "kerberos-remove-realm", false,
		"omit the realm from Kerberos identities (kerberos.removeRealmFromPrincipal)")
	cli.DurationVar(f, &c.MaxSkew, "kerberos-max-skew", kerberos.DefaultMaxSkew,
		"reject Kerberos clients whose clock differs by more than `DURATION`, from 1s to 1h")
	f.StringVar(&s.jaasFile, "jaas-config", "", "ZooKeeper's JAAS `FILE`, which supplies the defaults of --kerberos-keytab and --kerberos-principal (java.security.auth.login.config)")
	f.StringVar(&s.jaasSection, "jaas-section", "Server",
		"`NAME` of the server's section in --jaas-config (zookeeper.sasl.serverconfig)")
}

// complete applies the JAAS file, and rejects settings that have no effect. hasUsers is true if
// --sasl-users is set.
func (s *kerberosSettings) complete(hasUsers bool) error {
	if s.jaasFile != "" {
		if err := s.applyJAAS(hasUsers); err != nil {
			return fmt.Errorf("--jaas-config: %w", err)
		}
	}
	unset := kerberos.Config{AuthToLocal: "DEFAULT", MaxSkew: kerberos.DefaultMaxSkew}
	if s.config.Keytab == "" && s.config != unset {
		return errors.New("the Kerberos settings need --kerberos-keytab, or a --jaas-config with a Krb5LoginModule")
	}
	return nil
}
