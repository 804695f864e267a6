package remote

import (
	"context"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

const (
	// pieceIdle is how long the connection for pieces stays when none is read.
	pieceIdle = 10 * time.Second
	// pieceTimeout is how long pieces are waited for when that connection is lost, and no other
	// comes.
	pieceTimeout = time.Second
)

// pieces is how a client reads the pieces of large values: on a connection of their own, so that
// nothing else waits behind them. It is to a member that does not lead, if there is one: the leader
// has already sent each piece to all others when it was written.
type pieces struct {
	mu     sync.Mutex
	from   *Client   // nil: none was read lately. Guarded by mu
	read   time.Time // when the last one was asked for; guarded by mu
	closed bool      // guarded by mu
}

// get reads a piece. ok is false if c has to ask its own member: there is no such connection yet,
// or it is lost, or the other member does not have the piece.
func (p *pieces) get(ctx context.Context, c *Client, q tiers.Query) (v tiers.View, ok bool) {
	from := p.source(c)
	if from == nil || from.Member() == "" {
		return v, false
	}
	v, err := from.Read(ctx, q)
	v.Zxid = 0 // as from a relay: what it has seen says nothing of c's member
	return v, err == nil
}

// source returns the client that reads pieces for c, which may still be connecting; nil: a relay
// has them, or c is that client itself.
func (p *pieces) source(c *Client) *Client {
	if c.cfg.pieces || c.way.relayed() {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.read = time.Now()
	if p.from != nil || p.closed {
		return p.from
	}
	from, err := Open(Config{
		Members: c.cfg.Members, Dial: c.cfg.Dial, Release: c.cfg.Release, Timeout: pieceTimeout,
		Logger: c.log.With("for", "pieces of large values"), pieces: true, pin: c.pin,
		Find: func() []string {
			_, members := c.Whereabouts()
			return members
		},
	})
	if err != nil { // as for c itself, which has been opened
		return nil
	}
	p.from = from
	c.work.Go(func() { p.keep(c, from) })
	return from
}

// keep closes from when no pieces have been read for a while, or c is closed.
func (p *pieces) keep(c *Client, from *Client) {
	look := time.NewTicker(pieceIdle)
	defer look.Stop()
	for idle := false; !idle; {
		select {
		case <-look.C:
		case <-c.ctx.Done():
		}
		p.mu.Lock()
		if idle = c.ctx.Err() != nil || time.Since(p.read) >= pieceIdle; idle {
			p.from = nil
		}
		p.mu.Unlock()
	}
	_ = from.Close() // which has nothing to say
}

// close begins no more connections.
func (p *pieces) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
}
