package settings

import (
	"cmp"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/text/confparse"
)

// registerMemberTLS adds the flags for mutual TLS between members.
func registerMemberTLS(t *coord.TLS, f *pflag.FlagSet) {
	f.StringVar(&t.Cert, "member-tls-cert", "", "PEM `FILE` of this member's certificate from \"strata ca\", which enables mutual TLS with members and agents; reloaded on change")
	f.StringVar(&t.Key, "member-tls-key", "", "PEM `FILE` of the private key for --member-tls-cert (default: key.pem in the same directory)")
	f.StringVar(&t.CA, "member-tls-ca", "",
		"PEM `FILE` of the CA that verifies members and agents (default: ca.pem next to --member-tls-cert)")
	f.BoolVar(&t.Optional, "member-tls-optional", false, "allow unencrypted connections with members that have no certificate yet, while migrating a cluster to TLS")
}

// completeMemberTLS defaults the key and CA to the certificate's directory, and validates the
// flags.
func completeMemberTLS(t *coord.TLS) error {
	var errs confparse.Errors
	if t.Cert != "" {
		t.Key = cmp.Or(t.Key, filepath.Join(filepath.Dir(t.Cert), certs.KeyName))
		t.CA = cmp.Or(t.CA, filepath.Join(filepath.Dir(t.Cert), certs.CAName))
	}
	errs.AddIf(t.Cert == "" && (t.Key != "" || t.CA != "" || t.Optional), "--member-tls-key, --member-tls-ca and --member-tls-optional need --member-tls-cert")
	return errs.Err()
}
