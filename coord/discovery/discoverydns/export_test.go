package discoverydns

import (
	"net"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/internal/resolver"
)

// SetResolver replaces the system resolver. Call it before the first query.
func (s *Server) SetResolver(f resolver.LookupFunc) {
	s.hosts.resolve = f
}

// NewLimited exposes the connection-limiting listener to tests.
var NewLimited = newLimited

// ServeStream serves c as a TCP connection.
func (s *Server) ServeStream(c net.Conn) { (&stream{server: s, conn: &dns.Conn{Conn: c}}).serve() }
