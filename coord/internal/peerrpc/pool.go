package peerrpc

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
)

// poolIdleTimeout is how long a Pool keeps an unused connection. Peers that are called less often
// cost few handshakes, and are too many to keep a connection for each.
const poolIdleTimeout = 5 * time.Second

// Pool is like Call for periodic requests: it reuses the connection of the previous call to an
// address, which saves the handshakes. It is safe for concurrent use.
type Pool struct {
	port *peernet.Port

	mu   sync.Mutex
	idle map[string]*idleClient // by address; nil after Close; guarded by mu
}

type idleClient struct {
	*peernet.Client
	expiry *time.Timer
}

// NewPool returns an empty pool. The caller must call Close.
func NewPool(port *peernet.Port) *Pool {
	return &Pool{port: port, idle: make(map[string]*idleClient)}
}

// Call calls an idempotent method of the peer at addr. If a reused connection turns out to be
// closed, it repeats the call on a new one, so that the error describes the address's current state.
func (p *Pool) Call(ctx context.Context, method byte, addr string, body []byte) ([]byte, error) {
	ctx, cancel := peernet.WithDialTimeout(ctx, Timeout)
	defer cancel()
	call := func(c *peernet.Client) ([]byte, error) {
		b, err := c.Call(ctx, method, body)
		if err != nil {
			c.Close()
		} else {
			p.put(addr, c)
		}
		return b, err
	}
	if c := p.take(addr); c != nil {
		b, err := call(c)
		_, remote := errors.AsType[*peernet.RemoteError](err)
		if err == nil || ctx.Err() != nil || remote {
			return b, err
		}
	}
	// The client dials with the context of this call, so it cannot reconnect in a later one.
	return call(peernet.NewClient(func(context.Context) (net.Conn, error) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		return p.port.Dial(ctx, peernet.Hello, addr)
	}))
}

// take removes the idle client for addr from the pool, and returns it or nil.
func (p *Pool) take(addr string) *peernet.Client {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.idle[addr]
	if c == nil {
		return nil
	}
	c.expiry.Stop()
	delete(p.idle, addr)
	return c.Client
}

// put adds a client to the pool, or closes it if the pool has another for addr.
func (p *Pool) put(addr string, client *peernet.Client) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.idle == nil || p.idle[addr] != nil {
		client.Close()
		return
	}
	c := &idleClient{Client: client}
	c.expiry = time.AfterFunc(poolIdleTimeout, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.idle[addr] == c {
			delete(p.idle, addr)
			c.Close()
		}
	})
	p.idle[addr] = c
}

// Close closes the idle connections. Later calls work, but keep no connection.
func (p *Pool) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.idle {
		c.expiry.Stop()
		c.Close()
	}
	p.idle = nil
}
