package agentclient

import (
	"github.com/strata-coord/strata/tiers"
)

// Stats holds the counters of a Client.
type Stats struct {
	Reconnects int64 // member connections after the first
	Resent     int64 // requests that were resent because their connection was lost
	Watches    int   // current number of watches
}

// Stats returns the current counters.
func (c *Client) Stats() Stats {
	c.rpc.mu.Lock()
	s := Stats{Reconnects: max(0, c.rpc.connections-1), Resent: c.rpc.resent}
	c.rpc.mu.Unlock()
	c.watches.mu.Lock()
	defer c.watches.mu.Unlock()
	for _, o := range c.watches.owners {
		s.Watches += len(o.watches) + o.unconfirmed
	}
	return s
}

// WatchesOf returns the number of watches that w has at the member.
func (c *Client) WatchesOf(w tiers.Watcher) int {
	c.watches.mu.Lock()
	defer c.watches.mu.Unlock()
	if o := c.watches.owners[w]; o != nil {
		return len(o.watches)
	}
	return 0
}
