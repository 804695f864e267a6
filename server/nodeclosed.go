package server

import (
	"fmt"

	"github.com/strata-coord/strata/tiers"
)

var errNodeClosed = fmt.Errorf("the node was closed before its server: %w", tiers.ErrClosed)

// watchNode makes the server report the closing of its node, which closes the given channel.
func (s *Server) watchNode(closed <-chan struct{}) {
	s.nodeClosed.Store(&closed)
	s.work.Go(func() {
		select {
		case <-closed:
			s.finish(errNodeClosed)
		case <-s.running.Done():
		}
	})
}

// liveErr returns an error if the node was closed while the server still serves it. During
// Server.Close it returns nil, so that a liveness probe does not interrupt a graceful shutdown.
func (s *Server) liveErr() error {
	if closed := s.nodeClosed.Load(); closed != nil {
		select {
		case <-*closed:
			if !s.stopping() {
				return errNodeClosed
			}
		default:
		}
	}
	return nil
}
