package main

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/zkcompat/reload"
)

// registerAgentTLS registers the flags by which an agent proves who it is. They have the names of
// the members' own.
func registerAgentTLS(t *agent.TLS, f *pflag.FlagSet) {
	f.StringVar(&t.Cert, "member-tls-cert", "", "the certificate to show to members, a PEM `FILE` "+
		"that \"strata ca --agent\" makes; or STRATA_MEMBER_TLS_CERT")
	f.StringVar(&t.Key, "member-tls-key", "",
		"its key, a PEM `FILE` (default: key.pem beside it); or STRATA_MEMBER_TLS_KEY")
	f.StringVar(&t.Token, "member-token-file", "", "a `FILE` with a token to show to members, in "+
		"place of a certificate; or STRATA_MEMBER_TOKEN_FILE")
	f.StringVar(&t.CA, "member-tls-ca", "", "who signs the members' certificates, a PEM `FILE` "+
		"(default: ca.pem beside the certificate or token);\nor STRATA_MEMBER_TLS_CA")
}

// completeAgentTLS fills in what the environment says, and the files beside others.
func completeAgentTLS(t agent.TLS) (agent.TLS, error) {
	if t.Cert == "" && t.Token == "" { // else the environment is of another identity
		t.Cert, t.Token = os.Getenv("STRATA_MEMBER_TLS_CERT"), os.Getenv("STRATA_MEMBER_TOKEN_FILE")
		t.Key = cmp.Or(t.Key, os.Getenv("STRATA_MEMBER_TLS_KEY"))
	}
	t.CA = cmp.Or(t.CA, os.Getenv("STRATA_MEMBER_TLS_CA"))
	var wrong mistakes
	wrong.when(t.Cert != "" && t.Token != "",
		"--member-tls-cert and --member-token-file: want one of them")
	wrong.when(t.Cert == "" && t.Key != "", "--member-tls-key needs --member-tls-cert")
	wrong.when(t.Cert+t.Token == "" && t.CA != "", "--member-tls-ca needs --member-tls-cert or "+
		"--member-token-file: members want to know who you are")
	if t.Cert != "" {
		t.Key = cmp.Or(t.Key, filepath.Join(filepath.Dir(t.Cert), certs.KeyName))
	}
	if beside := cmp.Or(t.Cert, t.Token); beside != "" {
		t.CA = cmp.Or(t.CA, filepath.Join(filepath.Dir(beside), certs.CAName))
	}
	return t, wrong.err()
}

// explainAgent turns what agent.Open refuses into the words of the command line.
func explainAgent(err error, c *agent.Config) error {
	var op *net.OpError
	var file *fs.PathError
	switch {
	case errors.As(err, &op) && op.Op == "listen":
		return addressError("--listen", c.Listen, err)
	case errors.Is(err, agent.ErrListen):
		return fmt.Errorf("--listen %s: %w: see --member-tls-cert", c.Listen, agent.ErrListen)
	case errors.Is(err, agent.ErrCertificateFile):
		return fmt.Errorf("--member-tls-cert, --member-tls-key, --member-token-file, --member-tls-ca: %w",
			err)
	case errors.Is(err, agent.ErrRefused) && c.TLS == agent.TLS{}:
		return fmt.Errorf("%w: see --member-tls-cert and --member-token-file", err)
	case errors.As(err, &file) && c.Dir != "":
		return fmt.Errorf("--dir %s can't be used: %w", c.Dir, file)
	}
	return err
}

// agentTokens are the names of agents by the hashes of their tokens: how long a look-up takes tells
// nothing of a token.
type agentTokens map[[sha256.Size]byte]string

// readAgentTokens reads a YAML file of lines NAME: TOKEN, which may be empty. Errors show no token.
func readAgentTokens(path string) (agentTokens, error) {
	if err := private(path); err != nil {
		return nil, err
	}
	users, err := readUsers(path)
	if err != nil && !errors.Is(err, errNoUsers) {
		return nil, err
	}
	tokens := make(agentTokens, len(users))
	for name, token := range users {
		if err := certs.CheckName(name); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		if err := checkToken(token); err != nil {
			return nil, fmt.Errorf("%s: %s: %w", path, name, err)
		}
		hash := sha256.Sum256([]byte(token))
		if other, twice := tokens[hash]; twice {
			return nil, fmt.Errorf("%s: %s and %s have the same token", path, min(name, other),
				max(name, other))
		}
		tokens[hash] = name
	}
	return tokens, nil
}

// followAgentTokens returns what tells an agent's name by its token; nil without a file.
func followAgentTokens(path string, log *slog.Logger) (func(string) (string, bool), error) {
	if path == "" {
		return nil, nil
	}
	v, err := reload.New([]string{path},
		func() (agentTokens, error) { return readAgentTokens(path) }, log)
	if err != nil {
		return nil, fmt.Errorf("--agent-tokens: %w", err)
	}
	return func(token string) (name string, ok bool) {
		name, ok = v.Get()[sha256.Sum256([]byte(token))]
		return name, ok
	}, nil
}
