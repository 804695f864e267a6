package discoverydns

import "github.com/strata-coord/strata/internal/resolver"

// SetResolver replaces the system resolver. Call it before the first query.
func (s *Server) SetResolver(f resolver.LookupFunc) {
	s.hosts.resolve = f
}

// NewLimited exposes the connection-limiting listener to tests.
var NewLimited = newLimited
