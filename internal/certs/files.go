package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/strata-coord/strata/internal/sys/reload"
	"github.com/strata-coord/strata/internal/text/textfile"
)

// ErrFile indicates that a credential file is unreadable, invalid, or accessible to other users.
var ErrFile = errors.New("certificate file")

// Files names the credential files of a member or an agent. All except Token are in PEM format.
type Files struct {
	Cert string // the certificate, followed by any intermediate certificates
	Key  string // the private key of Cert
	CA   string // the cluster's CA certificate, or several during a rotation
	// Token is a file with an agent's token, which replaces Cert and Key.
	Token string
}

// names returns the file names that are set.
func (f Files) names() []string {
	return slices.DeleteFunc([]string{f.Cert, f.Key, f.CA, f.Token},
		func(name string) bool { return name == "" })
}

// Pair is an immutable set of loaded credentials: a certificate with its key, or a token, and the
// trusted CAs.
type Pair struct {
	Own     tls.Certificate // empty if Token is set
	CA      *x509.CertPool
	Revoked Revocations // the revocations in the CA file
	Token   string

	certExpiry, caExpiry time.Time // see Expiry
}

const howToMake = `create the certificate files with "strata ca"`

// Read loads the files, and verifies that peers would accept the credentials in the given role.
// Its errors wrap ErrFile, and name the file and a remedy. Their text does not depend on the time
// of the call, so that a retry does not look like a new cause.
func (f Files) Read(role Role) (*Pair, error) {
	wrong := func(format string, args ...any) (*Pair, error) {
		return nil, fmt.Errorf("%w: "+format, append([]any{ErrFile}, args...)...)
	}
	ca, err := os.ReadFile(f.CA)
	if err != nil {
		return wrong("%w: %s", err, howToMake)
	}
	p := new(Pair)
	if p.CA, p.Revoked, err = ParseCA(ca); err != nil {
		return wrong("%s: %w", f.CA, err)
	}
	if f.Token != "" {
		_, p.caExpiry = Expiry(nil, ca)
		if p.Token, err = readToken(f.Token); err != nil {
			return nil, err
		}
		return p, p.checkServer(f, role)
	}
	cert, err := os.ReadFile(f.Cert)
	if err != nil {
		return wrong("%w: %s", err, howToMake)
	}
	key, err := readPrivate(f.Key)
	if err != nil {
		return nil, err
	}
	if p.Own, err = KeyPair(cert, key); errors.Is(err, ErrEncryptedKey) {
		return wrong("%s: %w", f.Key, err)
	} else if err != nil {
		return wrong("%s and %s are not a matching certificate and key: %w", f.Cert, f.Key, err)
	}
	p.certExpiry, p.caExpiry = Expiry(p.Own.Certificate, ca)
	if err := p.check(f, role); err != nil {
		return nil, err
	}
	return p, p.checkServer(f, role)
}

// readPrivate reads a file that must not be accessible to other users. Group read access is
// allowed, because container secrets are often mounted that way.
func readPrivate(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, fmt.Errorf("%w: %w: %s", ErrFile, err, howToMake)
	}
	if mode := info.Mode().Perm(); mode&0o027 != 0 && runtime.GOOS != "windows" {
		return nil, fmt.Errorf("%w: %s is accessible to other users (mode %04o): run chmod 600 %s",
			ErrFile,
			path, mode, path)
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrFile, err)
	}
	return b, nil
}

// MaxToken is the maximum length of an agent token in bytes.
const MaxToken = 1 << 10

func readToken(path string) (string, error) {
	b, err := readPrivate(path)
	if err != nil {
		return "", err
	}
	if b, err = textfile.Normalize(b); err != nil {
		return "", fmt.Errorf("%w: %s: %w", ErrFile, path, err)
	}
	token := strings.TrimSpace(string(b))
	if token == "" || len(token) > MaxToken || strings.ContainsAny(token, "\r\n") {
		return "", fmt.Errorf("%w: %s: want one line with a token, of at most %d bytes", ErrFile, path,
			MaxToken)
	}
	return token, nil
}

// verify verifies the local certificate for one usage, as a peer would.
func (p *Pair) verify(usage x509.ExtKeyUsage) error {
	_, err := verifyChain(p.Own.Leaf, chainOf(p.Own.Certificate[1:]), p.CA, usage)
	return err
}

// check verifies the local certificate as a client's, so that problems are reported at startup.
func (p *Pair) check(f Files, role Role) error {
	leaf, now := p.Own.Leaf, time.Now()
	err := p.verify(x509.ExtKeyUsageClientAuth)
	var (
		unknown x509.UnknownAuthorityError
		invalid x509.CertificateInvalidError
	)
	switch {
	case now.Before(leaf.NotBefore):
		return notYetValid(f.Cert, leaf)
	case now.After(leaf.NotAfter):
		return fmt.Errorf("%w: %s expired on %s: renew it with \"strata ca --renew\"", ErrFile,
			f.Cert, leaf.NotAfter.Format(time.DateTime))
	case errors.As(err, &unknown):
		return fmt.Errorf("%w: %s is not signed by the CA in %s: all members and agents must use the same CA", ErrFile, f.Cert, f.CA)
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return fmt.Errorf("%w: the CA %q, on which %s depends, is valid only from %s to %s: renew it, or check this machine's clock",
			ErrFile, invalid.Cert.Subject, f.Cert, invalid.Cert.NotBefore.Format(time.DateTime),
			invalid.Cert.NotAfter.Format(time.DateTime))
	case isUsageError(err):
		return lacksUsage(f.Cert, x509.ExtKeyUsageClientAuth)
	case err != nil:
		return fmt.Errorf("%w: verify %s against the CA in %s: %w", ErrFile, f.Cert, f.CA, err)
	case role&Member != 0 && !IsMember(leaf):
		return fmt.Errorf("%w: %s is an agent certificate, because it lacks the DNS name %s: issue a member certificate with \"strata ca --member\"", ErrFile, f.Cert, MemberName)
	}
	if _, err := AgentSubject(leaf); err != nil && role&(Agent|Relay) != 0 {
		return fmt.Errorf("%w: %s: %w", ErrFile, f.Cert, err)
	}
	return nil
}

func notYetValid(file string, c *x509.Certificate) error {
	return fmt.Errorf("%w: %s is not valid until %s: check this machine's clock", ErrFile, file,
		c.NotBefore.Format(time.DateTime))
}

// Source provides the current TLS credentials or token, reloading their files if it was created by
// Follow. It is safe for concurrent use.
type Source struct {
	get       func() *Pair
	reloadErr func() error // nil if the credentials are fixed
	log       *slog.Logger

	expiryWarning rate.Sometimes
}

// Follow loads the files and returns a Source that reloads them when they change. It checks for
// changes at most once per second. Files that [Files.Read] rejects never replace those in use.
func Follow(f Files, role Role, log *slog.Logger) (*Source, error) {
	var guard RevocationGuard
	v, err := reload.New(f.names(), func() (*Pair, error) {
		p, err := f.Read(role)
		if err != nil {
			return nil, err
		}
		if err := guard.Apply(&p.Revoked); err != nil {
			return p, fmt.Errorf("%w: %s: %w", ErrFile, f.CA, err)
		}
		return p, nil
	}, log)
	if err != nil {
		return nil, err
	}
	return &Source{get: v.Get, reloadErr: v.ReloadErr, log: log,
		expiryWarning: rate.Sometimes{Interval: remindEvery}}, nil
}

// Fixed returns a Source that always provides p.
func Fixed(p *Pair) *Source {
	return &Source{get: func() *Pair { return p }, log: slog.New(slog.DiscardHandler)}
}

// ReloadErr returns an error while the files have changed but cannot be loaded. s may be nil.
func (s *Source) ReloadErr() error {
	if s == nil || s.reloadErr == nil {
		return nil
	}
	return s.reloadErr()
}

const (
	// ExpiryNotice is how long before a certificate expires that warnings begin.
	ExpiryNotice = 30 * 24 * time.Hour
	// remindEvery is the interval between expiry warnings.
	remindEvery = 24 * time.Hour
)

// current returns the current credentials, and logs a warning if the certificate expires soon.
func (s *Source) current() *Pair {
	p := s.get()
	if c := p.Own.Leaf; c != nil && time.Until(c.NotAfter) < ExpiryNotice {
		s.expiryWarning.Do(func() {
			s.log.Warn("the peer TLS certificate expires soon: renew it with \"strata ca --renew\"", "until", c.NotAfter)
		})
	}
	return p
}
