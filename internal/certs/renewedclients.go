package certs

import (
	"bytes"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"time"
)

// This file ends the report of an expiring certificate while its connection stays open. The report
// predicts that the client cannot reconnect, so it ends only once the listener has verified a chain
// that lasts longer. Nothing else about the connection changes: its identity, and the certificate
// whose revocation closes it, remain those of its own handshake.

var (
	// ErrUnknownConnection indicates that a Monitor has no connection with the given ID.
	ErrUnknownConnection = errors.New("the connection is closed, or belongs to another listener")
	// ErrOtherSubject indicates a certificate for another identity than that of the connection.
	ErrOtherSubject = errors.New("the new certificate has another subject than the connection's")
)

// AllowRenewal lets Renew find c, which AddClient has added, by an ID that only its two ends know.
func (m *Monitor) AllowRenewal(c net.Conn, id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.clients[c] == nil {
		return
	}
	if m.renewable == nil {
		m.renewable = make(map[string]net.Conn)
	}
	m.clients[c].id, m.renewable[id] = id, c
}

// Renew monitors chains, which another handshake has verified, instead of the chains of the
// connection with the given ID. It returns ErrUnknownConnection or ErrOtherSubject.
func (m *Monitor) Renew(id string, chains [][]*x509.Certificate, log *slog.Logger) error {
	m.mu.Lock()
	conn := m.renewable[id]
	old := m.clients[conn]
	if old == nil {
		m.mu.Unlock()
		return ErrUnknownConnection
	}
	renewed := newClient(old.address, chains)
	if !sameIdentity(old.chain[0], renewed.chain[0]) {
		m.mu.Unlock()
		return ErrOtherSubject
	}
	renewed.id, m.clients[conn] = id, renewed
	m.mu.Unlock()

	log.Debug("verified the renewed certificate of a connected client",
		"subject", shortSubject(renewed.chain[0]), "address", renewed.address,
		"expires", renewed.chain[0].NotAfter)
	return nil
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
		between := x509.NewCertPool()
		for _, x := range c.chain[1 : len(c.chain)-1] {
			between.AddCert(x)
		}
		chains, err := c.chain[0].Verify(x509.VerifyOptions{
			Roots: roots, Intermediates: between,
			KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		})
		if err != nil {
			continue
		}
		verified := newClient(c.address, chains)
		m.mu.Lock()
		if m.clients[conn] == c {
			verified.id, verified.roots, m.clients[conn] = c.id, roots, verified
		}
		m.mu.Unlock()
	}
}
