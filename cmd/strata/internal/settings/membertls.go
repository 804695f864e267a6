package settings

import (
	"cmp"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/validation"
)

// registerMemberTLS registers the flags for the streams between members.
func registerMemberTLS(t *coord.TLS, f *pflag.FlagSet) {
	f.StringVar(&t.Cert, "member-tls-cert", "", "this member's certificate, a PEM `FILE` that "+
		"\"strata ca\" makes: members encrypt what they say\nto each other, and agents are let in; "+
		"changed files are taken over without a restart")
	f.StringVar(&t.Key, "member-tls-key", "", "the key of --member-tls-cert, a PEM `FILE` (default: "+
		"key.pem beside it)")
	f.StringVar(&t.CA, "member-tls-ca", "",
		"who signs the certificates of all members and agents, a "+
			"PEM `FILE` (default: ca.pem beside --member-tls-cert)")
	f.BoolVar(&t.Optional, "member-tls-optional", false, "also speak with members that have no "+
		"certificates yet, while a cluster gets its first ones")
}

// completeMemberTLS defaults the key and CA to the certificate's directory, and validates the
// flags.
func completeMemberTLS(t *coord.TLS) error {
	var wrong validation.Errors
	if t.Cert != "" {
		t.Key = cmp.Or(t.Key, filepath.Join(filepath.Dir(t.Cert), certs.KeyName))
		t.CA = cmp.Or(t.CA, filepath.Join(filepath.Dir(t.Cert), certs.CAName))
	}
	wrong.AddIf(t.Cert == "" && (t.Key != "" || t.CA != "" || t.Optional), "--member-tls-key, "+
		"--member-tls-ca and --member-tls-optional need --member-tls-cert")
	return wrong.Err()
}
