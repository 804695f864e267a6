package agentclient

import (
	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/tiers"
)

// maxUpdateBytes limits the descriptions of clients that accompany one batch of heartbeats, which
// must stay small on a slow link. Further ones wait for their session's next heartbeat.
const maxUpdateBytes = 16 << 10

// ownSessionTag is the tag of the session that carries the writes that have no session.
const ownSessionTag = "agent (internal)"

// clientUpdates returns the descriptions of the given sessions that have changed since they were
// last sent. An update that is lost with its connection needs no retry, because the request that
// reattaches the session has the current description.
func (t *sessionTable) clientUpdates(ids []int64) (updates []protocol.ClientUpdate) {
	budget := maxUpdateBytes
	for _, id := range ids {
		t.mu.Lock()
		h := t.byID[tiers.SessionID(id)]
		t.mu.Unlock()
		if h == nil || h.client == nil {
			continue
		}
		h.client.Recount()
		claim := protocol.ClaimOf(h.client)
		t.mu.Lock()
		if !claim.Equal(&h.claimed) {
			h.claimed, budget = claim, budget-claim.Size()
			updates = append(updates, protocol.ClientUpdate{Session: id, Client: claim})
		}
		t.mu.Unlock()
		if budget <= 0 {
			break
		}
	}
	return updates
}

// recordClaim records the description with which the member has attached the session h.
func (t *sessionTable) recordClaim(h *heldSession, claim *protocol.ClientClaim) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h.claimed = *claim
}
