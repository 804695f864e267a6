package peernet

import (
	"maps"
	"net"
	"slices"
	"sync"
)

// Reverify closes the open streams whose peers the Verifier no longer accepts. Call it when the
// Verifier's criteria change, because pooled connections outlive membership changes.
func (p *Port) Reverify() {
	for _, c := range p.verified.list() {
		if err := p.opts.Verifier.Verify(c.peer); err != nil {
			p.log.Info("closing connection to a peer that failed verification",
				"member", c.peer.Name, "address", c.RemoteAddr(), "err", err)
			c.Close()
		}
	}
}

// verifiedConns is the set of open streams with a verified peer.
type verifiedConns struct {
	mu   sync.Mutex
	open map[*verifiedConn]struct{}
}

func (s *verifiedConns) add(c net.Conn, peer Peer) net.Conn {
	v := &verifiedConn{Conn: c, peer: peer, set: s}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = make(map[*verifiedConn]struct{})
	}
	s.open[v] = struct{}{}
	return v
}

func (s *verifiedConns) list() []*verifiedConn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.open))
}

type verifiedConn struct {
	net.Conn
	peer Peer
	set  *verifiedConns
}

// NetConn returns the underlying connection.
func (c *verifiedConn) NetConn() net.Conn { return c.Conn }

func (c *verifiedConn) Close() error {
	c.set.mu.Lock()
	delete(c.set.open, c)
	c.set.mu.Unlock()
	return c.Conn.Close()
}
