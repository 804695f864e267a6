package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/sys/netlisten"
	"github.com/strata-coord/strata/internal/text/confparse"
)

// registerTLSDir adds --tls-dir, which every command that connects to a cluster has.
func registerTLSDir(f *pflag.FlagSet) {
	f.String("tls-dir", "",
		"`DIR` from \"strata ca\" with your certificate, its key and the CA (env STRATA_TLS_DIR)")
}

// certIn returns the certificate file in a directory from "strata ca", or "" if dir is empty.
func certIn(dir string) string {
	if dir == "" {
		return ""
	}
	return filepath.Join(dir, certs.CertName)
}

// registerAgentTLS adds the flags for an agent's credentials. Members use the same flag names.
func registerAgentTLS(t *agent.TLS, f *pflag.FlagSet) {
	f.StringVar(&t.Cert, "member-tls-cert", "", "PEM `FILE` of the certificate for authenticating to members, issued by \"strata ca --agent\" (env STRATA_MEMBER_TLS_CERT)")
	f.StringVar(&t.Key, "member-tls-key", "",
		"PEM `FILE` of the private key for --member-tls-cert (default: key.pem in the same directory; env STRATA_MEMBER_TLS_KEY)")
	f.StringVar(&t.Token, "member-token-file", "", "`FILE` containing a token for authenticating to members without a certificate (env STRATA_MEMBER_TOKEN_FILE)")
	f.StringVar(&t.CA, "member-tls-ca", "", "PEM `FILE` of the CA that verifies members (default: ca.pem next to the certificate or token; env STRATA_MEMBER_TLS_CA)")
}

// completeAgentTLS fills in the credential files that no flag names, from environment variables and
// from the certificate's directory.
func completeAgentTLS(t agent.TLS, f *pflag.FlagSet) (agent.TLS, error) {
	if t.Cert == "" && t.Token == "" {
		t.Cert = certIn(flagValue(f, "tls-dir"))
	}
	if t.Cert == "" && t.Token == "" { // flags override the environment's identity as a whole
		t.Cert, t.Token = os.Getenv("STRATA_MEMBER_TLS_CERT"), os.Getenv("STRATA_MEMBER_TOKEN_FILE")
		t.Key = cmp.Or(t.Key, os.Getenv("STRATA_MEMBER_TLS_KEY"))
	}
	if t.Cert == "" && t.Token == "" {
		t.Cert = certIn(os.Getenv("STRATA_TLS_DIR"))
	}
	t.CA = cmp.Or(t.CA, os.Getenv("STRATA_MEMBER_TLS_CA"))
	var errs confparse.Errors
	errs.AddIf(t.Cert != "" && t.Token != "",
		"--member-tls-cert and --member-token-file are mutually exclusive")
	errs.AddIf(t.Cert == "" && t.Key != "", "--member-tls-key needs --member-tls-cert")
	errs.AddIf(t.Cert+t.Token == "" && t.CA != "", "--member-tls-ca needs --member-tls-cert or --member-token-file: members require authentication")
	if t.Cert != "" {
		t.Key = cmp.Or(t.Key, filepath.Join(filepath.Dir(t.Cert), certs.KeyName))
	}
	if beside := cmp.Or(t.Cert, t.Token); beside != "" {
		t.CA = cmp.Or(t.CA, filepath.Join(filepath.Dir(beside), certs.CAName))
	}
	for _, file := range []*string{&t.Cert, &t.Key, &t.Token, &t.CA} {
		var err error
		*file, err = rereadablePath(*file) // every connection attempt reads the files
		errs.Add(err)
	}
	return t, errs.Err()
}

// ExplainAgentError adds the relevant flags to an error of agent.Open.
func ExplainAgentError(err error, c *agent.Config) error {
	var op *net.OpError
	var file *fs.PathError
	switch {
	case errors.As(err, &op) && op.Op == "listen":
		return netlisten.Explain("--listen", c.Listen, err)
	case errors.Is(err, agent.ErrListen):
		return fmt.Errorf("--listen %s: %w: see --member-tls-cert", c.Listen, agent.ErrListen)
	case errors.Is(err, agent.ErrCertificateFile):
		return fmt.Errorf("--member-tls-cert, --member-tls-key, --member-token-file, --member-tls-ca: %w",
			err)
	case errors.Is(err, agent.ErrRefused) && c.TLS == agent.TLS{}:
		return fmt.Errorf("%w: pass --tls-dir, or see --member-tls-cert and --member-token-file", err)
	case errors.As(err, &file) && c.Dir != "":
		return fmt.Errorf("cannot use --dir %s: %w", c.Dir, file)
	}
	return err
}
