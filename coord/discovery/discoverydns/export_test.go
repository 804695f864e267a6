package discoverydns

import (
	"context"
	"net/netip"
)

// SetResolver replaces the system resolver. Call it before the first query.
func (s *Server) SetResolver(f func(context.Context, string, string) ([]netip.Addr, error)) {
	s.hosts.resolve = f
}

// NewLimited exposes the connection-limiting listener to tests.
var NewLimited = newLimited
