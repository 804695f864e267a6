package certs

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"
)

// ErrRefused: the other side of a stream shows no certificate, or none that is good for it.
var ErrRefused = errors.New("no valid certificate from the cluster's CA")

// Server returns the configuration for one accepted stream.
func (s *Source) Server() *tls.Config {
	p := s.now()
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{p.Own},
		// An agent may show a token instead, inside.
		ClientCAs: p.CA, ClientAuth: tls.VerifyClientCertIfGiven, VerifyConnection: s.Verify,
		// A ticket would outlive a change of the CA. And a dialer that only writes would close the
		// connection with the ticket unread, which breaks what was written.
		SessionTicketsDisabled: true,
	}
}

// Client returns the configuration for one stream to a member, and the token to show inside; empty:
// none.
func (s *Source) Client() (c *tls.Config, token string) {
	p := s.now()
	c = &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: p.CA, ServerName: MemberName,
		VerifyConnection: s.Verify}
	if p.Own.Leaf != nil {
		c.Certificates = []tls.Certificate{p.Own}
	}
	return c, p.Token
}

// Serves tells why agents can't be served with the certificate, which is to be good for the host
// that they connect to; nil: they can.
func (s *Source) Serves() error {
	switch c := s.get().Own.Leaf; {
	case c == nil:
		return fmt.Errorf("%w: a relay cannot authenticate to other agents with a token: use a "+
			"certificate", ErrFile)
	case len(HolderOf(c).Hosts) == 0 || !slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth):
		return fmt.Errorf("%w: the certificate of %q has no host name that other agents can "+
			"verify: issue one with \"strata ca --agent NAME=HOST,...\"", ErrFile, c.Subject)
	}
	return nil
}

// Identity names whom the agent shows itself as: by the subject of its certificate, which a new one
// keeps, or by a hash of its token. Empty: it shows nothing, as s is nil.
func (s *Source) Identity() string {
	if s == nil {
		return ""
	}
	p := s.get()
	if p.Token != "" {
		sum := sha256.Sum256([]byte("token of an agent: " + p.Token))
		return "token " + hex.EncodeToString(sum[:8])
	}
	subject, err := Subject(p.Own.Leaf.RawSubject)
	if err != nil {
		return "x509 " + hex.EncodeToString(p.Own.Leaf.RawSubject)
	}
	return "x509 " + subject
}

// Expired tells that the other side will refuse the certificate, as it has ended; nil: it has not.
func (s *Source) Expired() error {
	if c := s.get().Own.Leaf; c != nil && time.Now().After(c.NotAfter) {
		return expired(c)
	}
	return nil
}

func expired(c *x509.Certificate) error {
	return fmt.Errorf("%w: the certificate of %q is valid only from %s to %s: renew it with "+
		"\"strata ca --renew\"",
		ErrRefused, c.Subject, c.NotBefore.Format(time.DateTime), c.NotAfter.Format(time.DateTime))
}

// Explain says what is wrong with certificates, as ErrRefused and in words that stay the same while
// it is. Other errors of a TLS handshake or stream stay as they are.
func Explain(err error) error {
	var (
		invalid x509.CertificateInvalidError
		unknown x509.UnknownAuthorityError
		name    x509.HostnameError
		verify  *tls.CertificateVerificationError
		remote  *net.OpError
	)
	switch {
	case errors.Is(err, ErrRefused): // already explained
		return err
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return expired(invalid.Cert)
	case errors.As(err, &unknown) && unknown.Cert != nil:
		return fmt.Errorf("%w: the certificate of %q was signed by another CA",
			ErrRefused, unknown.Cert.Subject)
	case errors.As(err, &name) && name.Host == MemberName:
		return NoMember(name.Certificate)
	case errors.As(err, &name):
		return fmt.Errorf("%w: the certificate of %q is not valid for %s: issue a relay "+
			"certificate with \"strata ca --agent NAME=HOST,...\"",
			ErrRefused, name.Certificate.Subject, name.Host)
	case errors.As(err, &verify):
		return fmt.Errorf("%w: %w", ErrRefused, err)
	case errors.As(err, &remote) && remote.Op == "remote error":
		return fmt.Errorf("%w: the peer rejected this certificate, which may be revoked, "+
			"expired or signed by another CA: %w", ErrRefused, err)
	}
	return err
}

// NoMember is the error for an agent's certificate in the place of a member's.
func NoMember(c *x509.Certificate) error {
	return fmt.Errorf("%w: the certificate of %q is not a member certificate: it lacks the DNS "+
		"name %s", ErrRefused,
		c.Subject, MemberName)
}
