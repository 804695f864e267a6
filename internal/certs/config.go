package certs

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"time"
)

// ErrRefused indicates that the peer presented no certificate, or one that is not valid for the
// connection.
var ErrRefused = errors.New("no valid certificate from the cluster's CA")

// Server returns the TLS configuration for one accepted connection, with the current certificates.
func (s *Source) Server() *tls.Config {
	p := s.current()
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{p.Own},
		// Do not require a client certificate, because an agent may send a token after the
		// handshake instead.
		ClientCAs: p.CA, ClientAuth: tls.VerifyClientCertIfGiven, VerifyConnection: s.Verify,
		// Disable session tickets, which would stay valid after a CA change. Also, a dialer that
		// only writes would close the connection with the ticket unread, causing a reset that can
		// discard its data.
		SessionTicketsDisabled: true,
	}
}

// Client returns the TLS configuration for one connection to a member, and the token to send after
// the handshake, if any.
func (s *Source) Client() (c *tls.Config, token string) {
	p := s.current()
	c = &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: p.CA, ServerName: MemberName,
		VerifyConnection: s.Verify}
	if p.Own.Leaf != nil {
		c.Certificates = []tls.Certificate{p.Own}
	}
	return c, p.Token
}

// Chain returns the current certificate and its intermediate certificates in DER, or nil for a
// token.
func (s *Source) Chain() [][]byte { return s.get().Own.Certificate }

// Identity returns a stable identifier for the agent's credentials: the certificate's subject,
// which renewal preserves, or a hash of the token. It returns "" if s is nil.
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

// Expired returns an error if the local certificate has expired, so that peers would reject it.
func (s *Source) Expired() error {
	if c := s.get().Own.Leaf; c != nil && time.Now().After(c.NotAfter) {
		return expired(c)
	}
	return nil
}

func expired(c *x509.Certificate) error {
	return fmt.Errorf("%w: the certificate of %q is valid only from %s to %s: renew it with \"strata ca --renew\"",
		ErrRefused, c.Subject, c.NotBefore.Format(time.DateTime), c.NotAfter.Format(time.DateTime))
}

// Explain converts a certificate error from a TLS handshake to an ErrRefused with a descriptive
// message. The message does not change while the problem persists, so callers can deduplicate logs.
// Other errors are returned unchanged.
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
		return fmt.Errorf("%w: the certificate of %q is not valid for %s: issue a relay certificate with \"strata ca --agent NAME=HOST,...\"",
			ErrRefused, name.Certificate.Subject, name.Host)
	case errors.As(err, &verify):
		return fmt.Errorf("%w: %w", ErrRefused, err)
	case errors.As(err, &remote) && remote.Op == "remote error":
		return fmt.Errorf("%w: the peer rejected this certificate, which may be revoked, expired or signed by another CA: %w", ErrRefused, err)
	}
	return err
}

// NoMember returns the error for a peer that presents an agent certificate where a member
// certificate is required.
func NoMember(c *x509.Certificate) error {
	return fmt.Errorf("%w: the certificate of %q is not a member certificate: it lacks the DNS name %s", ErrRefused,
		c.Subject, MemberName)
}
