package certs

import (
	"bytes"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"
)

// This file ends the report of an expiring certificate while its connection stays open. The report
// predicts that the client cannot reconnect, so it ends only once the listener has verified a chain
// that lasts longer. Nothing else about the connection changes: its identity, and the certificate
// whose revocation closes it, remain those of its own handshake.
//
// The client sends its new chain on the open connection, and does not prove that it has the key. It
// could thus hide its own expiry with another client's certificate for the same subject, but would
// gain no access.

// maxRSABits is the size of the largest RSA key that package tls accepts. Verifying a signature of
// a larger one could take seconds.
const maxRSABits = 8192

// ErrOtherSubject indicates a certificate for another identity than that of the connection.
var ErrOtherSubject = errors.New("the new certificate has another subject than the connection's")

// Renew verifies a chain in DER as a handshake would, and then monitors it instead of the chain of
// c, which AddClient has added. It returns ErrOtherSubject, or another reason for a rejection.
func (m *Monitor) Renew(c net.Conn, chain [][]byte, log *slog.Logger) error {
	m.mu.Lock()
	old := m.clients[c]
	m.mu.Unlock()
	if old == nil {
		return fmt.Errorf("%w: the connection has no certificate to renew", ErrRefused)
	}

	chains, err := m.Own.verifyPresented(chain)
	if err != nil {
		return Explain(err)
	}
	renewed := newClient(old.address, chains)
	if !sameIdentity(old.chain[0], renewed.chain[0]) {
		return ErrOtherSubject
	}

	m.mu.Lock()
	if m.clients[c] != nil { // c may have closed in the meantime
		m.clients[c] = renewed
	}
	m.mu.Unlock()
	log.Debug("verified the renewed certificate of a connected client",
		"subject", shortSubject(renewed.chain[0]), "address", renewed.address,
		"expires", renewed.chain[0].NotAfter)
	return nil
}

// verifyPresented checks the trust, validity, usage and revocation of a client's chain in DER, and
// returns the verified chains.
func (s *Source) verifyPresented(chain [][]byte) ([][]*x509.Certificate, error) {
	parsed, err := x509.ParseCertificates(slices.Concat(chain...))
	if err != nil || len(parsed) == 0 {
		return nil, fmt.Errorf("%w: the chain is empty or malformed", ErrRefused)
	}
	for _, c := range parsed {
		if key, ok := c.PublicKey.(*rsa.PublicKey); ok && key.N.BitLen() > maxRSABits {
			return nil, fmt.Errorf("%w: the RSA key of %q has more than %d bits", ErrRefused,
				shortSubject(c), maxRSABits)
		}
	}
	chains, err := verifyChain(parsed[0], parsed[1:], s.get().CA, x509.ExtKeyUsageClientAuth)
	if err != nil {
		return nil, err
	}
	return chains, s.Verify(tls.ConnectionState{VerifiedChains: chains})
}

// verifyChain returns the chains through which leaf is currently valid for a usage.
func verifyChain(
	leaf *x509.Certificate, intermediates []*x509.Certificate, roots *x509.CertPool,
	usage x509.ExtKeyUsage,
) ([][]*x509.Certificate, error) {
	between := x509.NewCertPool()
	for _, x := range intermediates {
		between.AddCert(x)
	}
	return leaf.Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: between,
		KeyUsages: []x509.ExtKeyUsage{usage},
	})
}

// sameIdentity reports whether ACLs give two certificates the same name. Tools encode the same
// subject differently.
func sameIdentity(a, b *x509.Certificate) bool {
	x, errX := Subject(a.RawSubject)
	y, errY := Subject(b.RawSubject)
	return bytes.Equal(a.RawSubject, b.RawSubject) || errX == nil && errY == nil && x == y
}

// reverifyChains verifies the clients with an expiring CA again, once for each set of roots. The
// listener may load an extended CA after a client has connected, or has presented its renewal.
func (m *Monitor) reverifyChains(roots *x509.CertPool) {
	now := time.Now()
	due := make(map[net.Conn]*client)
	m.mu.Lock()
	for conn, c := range m.clients {
		if c.roots != roots && !now.Before(c.from) && c.expiring(now) != c.chain[0] {
			c.roots, due[conn] = roots, c
		}
	}
	m.mu.Unlock()

	for conn, c := range due {
		// The last certificate came from the previous roots, so the client need not present it.
		chains, err := verifyChain(c.chain[0], c.chain[1:len(c.chain)-1], roots, x509.ExtKeyUsageClientAuth)
		if err != nil {
			continue
		}
		verified := newClient(c.address, chains)
		m.mu.Lock()
		if m.clients[conn] == c {
			verified.roots, m.clients[conn] = roots, verified
		}
		m.mu.Unlock()
	}
}
