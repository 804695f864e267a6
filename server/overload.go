package server

import (
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/turns"
)

// useTurns makes the admin listener and the status use the node's turns.
func (s *Server) useTurns(node *turns.Node) {
	s.turns.Store(node)
	if l := s.admin.accepting.Load(); l != nil {
		l.useTurns(node)
	}
}

// throttledWork returns admin.Status.Throttled.
func (s *Server) throttledWork() []admin.ThrottledWork {
	node := s.turns.Load()
	if node == nil {
		return nil
	}
	describe := func(kind string, p *turns.Pool) admin.ThrottledWork {
		x := p.Stats()
		return admin.ThrottledWork{
			Kind: kind, Waiting: x.Waiting, Delayed: x.Delayed, Refused: x.Refused,
			Overloaded: x.Overloaded,
		}
	}
	return []admin.ThrottledWork{
		describe("subtree_read", node.SubtreeReads), describe("handshake", node.Handshakes),
	}
}
