package settings

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/internal/validation"
	"github.com/strata-coord/strata/zkcompat/kerberos"
)

// kerberosSettings holds the flags that configure Kerberos authentication.
type kerberosSettings struct {
	config                kerberos.Config
	jaasFile, jaasSection string
}

func (s *kerberosSettings) register(f *pflag.FlagSet) {
	c := &s.config
	f.StringVar(&c.Keytab, "kerberos-keytab", "", "keytab `FILE` with the service's keys, which "+
		"enables Kerberos (SASL GSSAPI) for ZooKeeper clients; reloaded on change")
	f.StringVar(&c.Principal, "kerberos-principal", "", "accept only tickets for this service "+
		"`PRINCIPAL`, such as zookeeper/HOST@REALM (default: any principal in the keytab)")
	f.StringVar(&c.Realm, "kerberos-realm", "", "`REALM` to which the DEFAULT rule applies "+
		"(default: with --jaas-config, default_realm in krb5.conf; otherwise the keytab's realm)")
	f.StringVar(&c.AuthToLocal, "kerberos-auth-to-local", "DEFAULT",
		"`RULES` that map Kerberos principals to short names (zookeeper.security.auth_to_local)")
	f.BoolVar(&c.RemoveHost, "kerberos-remove-host", false,
		"omit the host from Kerberos identities (kerberos.removeHostFromPrincipal)")
	f.BoolVar(&c.RemoveRealm, "kerberos-remove-realm", false,
		"omit the realm from Kerberos identities (kerberos.removeRealmFromPrincipal)")
	f.DurationVar(&c.MaxSkew, "kerberos-max-skew", kerberos.DefaultMaxSkew,
		"reject Kerberos clients whose clock differs by more than `DURATION`, from 1s to 1h")
	f.StringVar(&s.jaasFile, "jaas-config", "", "ZooKeeper's JAAS `FILE`, which supplies the "+
		"defaults of --kerberos-keytab and --kerberos-principal (java.security.auth.login.config)")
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
		return errors.New("the Kerberos settings need --kerberos-keytab, or a --jaas-config with " +
			"a Krb5LoginModule")
	}
	return nil
}

// zooKerberosKeys lists the zoo.cfg keys that apply if Kerberos is enabled. ZooKeeper ignores them
// if they have the prefix "zookeeper.", so Strata must ignore them too to derive equal identities.
var zooKerberosKeys = []struct {
	key, flag string
	value     func(string) (string, error)
}{
	{"kerberos.removeHostFromPrincipal", "kerberos-remove-host", lowerCaseBoolean},
	{"kerberos.removeRealmFromPrincipal", "kerberos-remove-realm", lowerCaseBoolean},
	{"security.auth_to_local", "kerberos-auth-to-local", unchanged},
	{"sasl.serverconfig", "jaas-section", unchanged},
	{"superUser", "sasl-super-user", unchanged},
}

// setKerberos converts the zoo.cfg keys that determine the identities of Kerberos clients to flags.
func (z *zooFile) setKerberos() error {
	if !z.flags.Changed("kerberos-keytab") && !z.flags.Changed("jaas-config") {
		return nil
	}
	var errs validation.Errors
	for _, k := range zooKerberosKeys {
		if z.get(k.key) == "" {
			continue
		}
		text, err := k.value(z.get(k.key))
		if err == nil {
			err = z.set(k.flag, text)
		}
		errs.Add(z.annotateError(k.key, err))
	}
	for _, key := range z.p.Keys() {
		if isSASLProvider(key, z.p.GetString(key, "")) {
			z.used[key] = true
		}
	}
	return errs.Err()
}

// missingSASLNote returns a warning if the zoo.cfg enables SASL but the flags supply no
// credentials.
func (z *zooFile) missingSASLNote() string {
	if z.flags.Changed("kerberos-keytab") || z.flags.Changed("jaas-config") ||
		z.flags.Changed("sasl-users") {
		return ""
	}
	for _, key := range z.p.Keys() {
		if strings.HasPrefix(key, "kerberos.") || isSASLProvider(key, z.p.GetString(key, "")) {
			return key + " indicates that clients use SASL, but they will be rejected: for " +
				"Kerberos, pass the file in ZooKeeper's -Djava.security.auth.login.config as " +
				"--jaas-config; for DIGEST-MD5, set --sasl-users"
		}
	}
	return ""
}

func isSASLProvider(key, value string) bool {
	return strings.HasPrefix(key, "authProvider.") &&
		strings.HasSuffix(strings.TrimSpace(value), ".SASLAuthenticationProvider")
}

// lowerCaseBoolean converts a zoo.cfg boolean. It rejects spellings that ZooKeeper might interpret
// differently than the user expects.
func lowerCaseBoolean(text string) (string, error) {
	if text != "true" && text != "false" {
		return "", fmt.Errorf("%q: want true or false in lower case; ZooKeeper reads this value "+
			"as false", text)
	}
	return text, nil
}
