package transport

import (
	"context"
	"errors"
	"net"
	"sync"

	"github.com/strata-coord/strata/internal/peernet"
)

// Peers maintains persistent connections to the other members. There are two per member, so that
// probes and other latency-sensitive RPCs do not queue behind forwarded writes. It is safe for
// concurrent use.
type Peers struct {
	dial func(ctx context.Context, name string) (net.Conn, error)

	mu      sync.Mutex
	clients map[lane]*peernet.Client // guarded by mu
	closed  bool                     // guarded by mu
}

// lane identifies one of the two connections to a member.
type lane struct {
	name string
	bulk bool // the connection for large messages
}

// NewPeers returns a Peers that calls dial with a member's name when a connection is first needed.
func NewPeers(dial func(ctx context.Context, name string) (net.Conn, error)) *Peers {
	return &Peers{clients: make(map[lane]*peernet.Client), dial: dial}
}

// Get returns the client for small, latency-sensitive RPCs to the named member.
func (p *Peers) Get(name string) *peernet.Client { return p.client(lane{name: name}) }

// Bulk returns the client for RPCs of any size to the named member.
func (p *Peers) Bulk(name string) *peernet.Client { return p.client(lane{name: name, bulk: true}) }

func (p *Peers) client(l lane) *peernet.Client {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.clients[l]
	if c == nil {
		c = peernet.NewClient(
			func(ctx context.Context) (net.Conn, error) { return p.dial(ctx, l.name) },
		)
		if p.closed {
			c.Close()
			return c
		}
		p.clients[l] = c
	}
	return c
}

// Disconnect closes the connections to a member, and fails their calls. A later call reconnects.
func (p *Peers) Disconnect(name string) {
	for _, l := range []lane{{name: name}, {name: name, bulk: true}} {
		p.mu.Lock()
		c := p.clients[l]
		delete(p.clients, l)
		p.mu.Unlock()
		if c != nil {
			c.Close()
		}
	}
}

// Names returns the members for which there is a client. A name can occur twice.
func (p *Peers) Names() (names []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for l := range p.clients {
		names = append(names, l.name)
	}
	return names
}

// Close fails all calls in progress and all future calls.
func (p *Peers) Close() error {
	p.mu.Lock()
	p.closed = true
	clients := p.clients
	p.clients = nil
	p.mu.Unlock()
	var errs []error
	for _, c := range clients {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}
