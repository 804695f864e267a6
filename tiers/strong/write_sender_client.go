package strong

import "github.com/strata-coord/strata/internal/peernet"

// forwardingClient returns the client on which pending writes are being forwarded to the leader. It
// returns nil if there are none, or if no other member leads.
func (t *Tier) forwardingClient() *peernet.Client {
	if t.outbox.Len() == 0 {
		return nil
	}
	leader := t.epoch().leader
	if leader == "" || leader == t.cfg.Name {
		return nil
	}
	return t.peers.Bulk(leader)
}
