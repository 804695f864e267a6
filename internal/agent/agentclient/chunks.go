package agentclient

import (
	"context"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

const (
	// chunkIdleTimeout is how long an unused chunk connection stays open.
	chunkIdleTimeout = 10 * time.Second
	// chunkTimeout is how long chunk reads wait for a lost chunk connection to be replaced.
	chunkTimeout = time.Second
)

// chunkReader reads chunks of large values over a separate connection, so that they do not delay
// other requests. It prefers a follower, because the leader has already sent each chunk to every
// member.
type chunkReader struct {
	mu       sync.Mutex
	client   *Client   // nil if no chunk was read recently; guarded by mu
	lastRead time.Time // guarded by mu
	closed   bool      // guarded by mu
}

// get reads a chunk of a large value over the separate chunk connection. It returns false if that
// connection is not ready or the read failed, in which case c must use its main connection.
func (p *chunkReader) get(ctx context.Context, c *Client, q tiers.Query) (v tiers.View, ok bool) {
	from := p.source(c)
	if from == nil || from.Member() == "" {
		return v, false
	}
	v, err := from.Read(ctx, q)
	v.Zxid = 0 // another member's zxid is meaningless for c's member
	return v, err == nil
}

// source returns the secondary client that reads chunks of large values for c, which may still be
// connecting. It returns nil if c uses a relay or is itself such a secondary client.
func (p *chunkReader) source(c *Client) *Client {
	if c.chunksOnly || c.connector.relayed() {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastRead = time.Now()
	if p.client != nil || p.closed {
		return p.client
	}
	from := open(Config{
		Members: c.cfg.Members, Dial: c.cfg.Dial, Release: c.cfg.Release, Timeout: chunkTimeout,
		Logger: c.log.With("for", "chunks of large values"),
		Find: func() []string {
			_, members := c.Whereabouts()
			return members
		},
	}, c, c.delay.yield)
	p.client = from
	c.work.Go(func() { p.closeWhenIdle(c, from) })
	return from
}

// closeWhenIdle closes the secondary client that reads chunks, once it is idle or the main client c
// is closed.
func (p *chunkReader) closeWhenIdle(c *Client, from *Client) {
	look := time.NewTicker(chunkIdleTimeout)
	defer look.Stop()
	for idle := false; !idle; {
		select {
		case <-look.C:
		case <-c.ctx.Done():
		}
		p.mu.Lock()
		if idle = c.ctx.Err() != nil || time.Since(p.lastRead) >= chunkIdleTimeout; idle {
			p.client = nil
		}
		p.mu.Unlock()
	}
	_ = from.Close() // always returns nil
}

// close prevents new chunk connections.
func (p *chunkReader) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
}
