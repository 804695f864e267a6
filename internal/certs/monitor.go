package certs

import (
	"log/slog"
	"maps"
	"net"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/sys/align"
)

// recheckInterval is how often a Monitor checks each connection.
const recheckInterval = time.Second

// Monitor closes connections whose credentials are revoked after the handshake, and reports client
// certificates that expire. The zero value is ready to use, and its methods may be called
// concurrently.
type Monitor struct {
	// Own, if not nil, provides the CAs that have verified the clients. Renew needs it. It
	// must be set before Run.
	Own *Source

	mu         sync.Mutex // guards the fields below
	checks     map[net.Conn]func() error
	clients    map[net.Conn]*client
	logged     map[string]time.Time // when a certificate was logged as expiring, by its signature
	summarized time.Time            // when the log last reported that maxLogged was reached
}

// Add monitors c until Remove is called, and closes it if the given check fails. It replaces any
// earlier check of c. c.Close must not block, so pass the connection underneath a tls.Conn.
func (m *Monitor) Add(c net.Conn, check func() error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.checks == nil {
		m.checks = make(map[net.Conn]func() error)
	}
	m.checks[c] = check
}

// Remove stops monitoring c.
func (m *Monitor) Remove(c net.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.checks, c)
	delete(m.clients, c)
}

// Run periodically closes the connections whose check fails and logs expiring client certificates,
// until done is closed.
func (m *Monitor) Run(done <-chan struct{}, log *slog.Logger) {
	tick := align.NewTicker(recheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-done:
			return
		case <-tick.C:
		}
		if m.Own != nil {
			m.reverifyChains(m.Own.get().CA)
		}
		m.logClients(log)
		m.mu.Lock()
		checks := maps.Clone(m.checks)
		m.mu.Unlock()
		for c, check := range checks {
			if err := check(); err != nil {
				log.Warn("audit: closing connection with revoked credentials",
					"address", c.RemoteAddr(), "err", err)
				m.Remove(c)
				c.Close()
			}
		}
	}
}
