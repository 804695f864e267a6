package certs

import (
	"cmp"
	"crypto/x509"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"
)

// This file warns about the certificates of connected clients.
//
// TLS checks the validity of a certificate only in the handshake. A client therefore keeps working
// after its certificate has expired, and fails when it next reconnects, which is often during an
// election or a restart. A Monitor remembers the verified chains of each client connection, and
// compares them with the current time for as long as the connection is open.
//
// Like a server's own certificate, a client's is expiring during its last ExpiryNotice, and after
// it has expired.

const (
	// maxListed limits the certificates that Monitor.Expiring describes.
	maxListed = 5
	// maxLogged limits the certificates that a Monitor logs per remindEvery.
	maxLogged = 100
	// maxSubject limits the length in bytes of a reported subject.
	maxSubject = 256
	// relogInterval is how often a Monitor checks whether to log an expiring certificate again.
	relogInterval = time.Minute
)

// ClientCertificate is an expiring certificate in the chain of a connected client.
type ClientCertificate struct {
	Subject string `json:"subject"` // the subject of the client's own certificate
	// CA is the subject of the expiring certificate if that is a CA, and otherwise empty.
	CA string `json:"ca,omitempty"`
	// Address is the client's address. If several connections depend on the certificate, Subject
	// and Address describe one of them.
	Address     string    `json:"address"`
	Expires     time.Time `json:"expires"`
	Connections int       `json:"connections"` // open connections that depend on the certificate
}

// Expiring describes the expiring certificates of the clients that are connected to one listener.
type Expiring struct {
	Total int                 `json:"total"` // number of distinct certificates
	First []ClientCertificate `json:"first"` // up to five of them, sorted by expiry
}

// client is a connection with a verified certificate.
type client struct {
	address string
	chain   []*x509.Certificate // the verified chain that starts to expire last
	from    time.Time           // when the first certificate of chain starts to expire

	// Monitor.mu guards the fields below.
	logAt time.Time      // when to call logClient next
	roots *x509.CertPool // the last that Monitor.reverifyChains has tried
}

// newClient returns a client with the one of its verified chains that starts to expire last.
func newClient(address string, chains [][]*x509.Certificate) *client {
	chain := slices.MaxFunc(chains, func(a, b []*x509.Certificate) int {
		return expiringFrom(a...).Compare(expiringFrom(b...))
	})
	from := expiringFrom(chain...)
	return &client{address: address, chain: chain, from: from, logAt: from}
}

// expiringFrom returns when the first of the certificates starts to expire.
func expiringFrom(chain ...*x509.Certificate) (t time.Time) {
	for _, c := range chain {
		t = earlier(t, c.NotAfter.Add(-ExpiryNotice))
	}
	return t
}

// expiring returns the expiring certificate of the chain that expires first, or nil.
func (c *client) expiring(now time.Time) (first *x509.Certificate) {
	for _, x := range c.chain {
		if !now.Before(expiringFrom(x)) && (first == nil || x.NotAfter.Before(first.NotAfter)) {
			first = x
		}
	}
	return first
}

// describe describes x, which is in the client's chain.
func (c *client) describe(x *x509.Certificate) ClientCertificate {
	d := ClientCertificate{Subject: shortSubject(c.chain[0]), Address: c.address, Expires: x.NotAfter}
	if x != c.chain[0] {
		d.CA = shortSubject(x)
	}
	return d
}

// shortSubject returns the subject as ACLs name it, limited to maxSubject bytes.
func shortSubject(c *x509.Certificate) string {
	subject, err := Subject(c.RawSubject)
	if err != nil {
		subject = c.Subject.String()
	}
	if len(subject) > maxSubject {
		subject = strings.ToValidUTF8(subject[:maxSubject], "") + "..."
	}
	return subject
}

// AddClient monitors the expiry of a client's verified chains until Remove is called for c. It does
// nothing if there are none. If the client is valid through several chains, the one that starts to
// expire last counts.
func (m *Monitor) AddClient(
	c net.Conn, address string, chains [][]*x509.Certificate, log *slog.Logger,
) {
	if len(chains) == 0 {
		return
	}
	added, now := newClient(address, chains), time.Now()
	m.mu.Lock()
	if m.clients == nil {
		m.clients, m.logged = make(map[net.Conn]*client), make(map[string]time.Time)
	}
	m.clients[c] = added
	m.mu.Unlock()
	m.logClient(added, now, log) // the connection may close before Run sees it
}

// logClients logs the certificates that are due.
func (m *Monitor) logClients(log *slog.Logger) {
	now := time.Now()
	var due []*client
	m.mu.Lock()
	for key, at := range m.logged {
		if now.Sub(at) >= remindEvery {
			delete(m.logged, key)
		}
	}
	for _, c := range m.clients {
		if !now.Before(c.logAt) {
			c.logAt, due = now.Add(relogInterval), append(due, c)
		}
	}
	m.mu.Unlock()
	for _, c := range due {
		m.logClient(c, now, log)
	}
}

// logClient logs the client's expiring certificate, if it has one, at most once per remindEvery.
// One further message stands for all certificates above maxLogged.
func (m *Monitor) logClient(c *client, now time.Time, log *slog.Logger) {
	x := c.expiring(now)
	if x == nil {
		return
	}
	m.mu.Lock()
	_, repeated := m.logged[string(x.Signature)]
	named := !repeated && len(m.logged) < maxLogged
	summarized := !repeated && !named && now.Sub(m.summarized) >= remindEvery
	if named {
		m.logged[string(x.Signature)] = now
	}
	if summarized {
		m.summarized = now
	}
	m.mu.Unlock()
	if summarized {
		log.Warn(`too many client certificates expire soon to log each: run "strata status" for those that expire first`,
			"logged", maxLogged)
	}
	if !named {
		return
	}
	d := c.describe(x)
	args := []any{"subject", d.Subject, "address", d.Address, "expires", d.Expires}
	if x != c.chain[0] {
		args = append(args, "ca", d.CA)
	}
	if now.After(d.Expires) {
		log.Warn("a connected client's certificate has expired: renew it before the client reconnects", args...)
	} else {
		log.Warn("a connected client's certificate expires soon: renew it, and reconnect the client if this warning recurs", args...)
	}
}

// Expiring returns the expiring certificates of the connections that AddClient has added.
func (m *Monitor) Expiring() Expiring {
	now := time.Now()
	var affected []*client
	m.mu.Lock()
	for _, c := range m.clients {
		if !now.Before(c.from) {
			affected = append(affected, c)
		}
	}
	m.mu.Unlock()

	type group struct {
		cert        *x509.Certificate
		example     *client // the one with the lowest address, so that the result is stable
		connections int
	}
	var groups []*group
	bySignature := make(map[string]*group)
	for _, c := range affected {
		x := c.expiring(now)
		g := bySignature[string(x.Signature)]
		if g == nil {
			g = new(group)
			bySignature[string(x.Signature)], groups = g, append(groups, g)
		}
		if g.example == nil || c.address < g.example.address {
			g.cert, g.example = x, c
		}
		g.connections++
	}
	slices.SortFunc(groups, func(a, b *group) int {
		return cmp.Or(a.cert.NotAfter.Compare(b.cert.NotAfter),
			strings.Compare(a.example.address, b.example.address))
	})
	e := Expiring{Total: len(groups)}
	for _, g := range groups[:min(len(groups), maxListed)] {
		d := g.example.describe(g.cert)
		d.Connections = g.connections
		e.First = append(e.First, d)
	}
	return e
}
