package zkcompat

import (
	"net/netip"

	"github.com/strata-coord/strata/tiers"
)

// Client describes the client that is connected to a session.
type Client struct {
	Address  netip.AddrPort // the port is 0 if it is not known
	Identity string         // authenticated identity without secrets, or empty
	Tag      string         // the label that the client chose for itself, or empty
}

// Clients returns the connected clients by session ID. Its cost is proportional to the number of
// connections.
func (s *Server) Clients() map[tiers.SessionID]Client {
	all := make(map[tiers.SessionID]Client)
	for _, c := range s.clients.all() {
		id := c.session()
		if id == 0 {
			continue
		}
		x := Client{Address: c.address()}
		c.out.mu.Lock()
		x.Identity, x.Tag = namesOf(c.out.caller)
		c.out.mu.Unlock()
		all[id] = x
	}
	return all
}
