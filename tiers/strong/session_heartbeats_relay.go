package strong

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/wire"
)

// relays keeps the sessions of a member alive that is partitioned from the leader, but not from the
// other voters. An embedded application cannot fail over to another member.
//
// The member sends its heartbeats to the leader through the other voters. It receives the leader's
// own response, so the rules for a renewal are unchanged. However, its clients can neither release
// a lock nor learn that they have acquired one. If the partition lasts, the leader therefore hands
// over to a voter that relays. If that does not help, the member stops relaying, as a lagging one
// stops renewing.
type relays struct {
	mu          sync.Mutex
	first, last time.Time // the current series of batches relayed to this leader; guarded by mu
}

// relayedBatch is a batch of heartbeats on its way to the leader.
type relayedBatch struct {
	_msgpack    struct{} `msgpack:",as_array"`
	Leader, Via string
	Batch       []byte
}

// relayToLeader sends an encoded batch through the other voters if the leader is unreachable. It
// returns the number of replies to expect, at most one per voter.
func (h *heartbeats) relayToLeader(voters []string, batch []byte, replies chan<- reply) (sent int) {
	leader := h.detector.lastLeader()
	if failed, _ := h.detector.leaderFailed(h.epoch(), time.Now()); !failed && h.epoch().leader != "" ||
		!slices.Contains(voters, leader) || h.lag.staleness() > maxLagFactor*h.lag.limit {
		return 0
	}
	for _, via := range voters {
		body, err := wire.Marshal(&relayedBatch{Leader: leader, Via: via, Batch: batch})
		if err != nil || via == leader {
			continue
		}
		sent++
		h.peers.Get(via).Go(methodRelay, body, func(b []byte, err error) { replies <- reply{leader, b, err} })
	}
	return sent
}

// handleRelay forwards a batch to the leader that it names or, on that leader, acknowledges it.
func (h *heartbeats) handleRelay(ctx context.Context, body []byte) ([]byte, error) {
	var r relayedBatch
	if err := wire.Unmarshal(body, &r); err != nil {
		return nil, fmt.Errorf("malformed relayed heartbeats: %w", err)
	}
	moved := h.lead.changed()
	if r.Leader != h.epoch().leader {
		return nil, errLeaderChanged
	}
	if r.Leader != h.cfg.Name {
		return h.callPeer(ctx, moved, r.Leader, methodRelay, body)
	}
	response, err := h.handle(r.Batch)
	if err == nil && h.relays.lasted(h.peerTimeout()) {
		h.log.Warn("transferring leadership, because a member reaches this leader only through another voter",
			"to", r.Via)
		if err := h.handOver(ctx, []string{r.Via}); err != nil {
			h.log.Warn("failed to transfer leadership", "err", err)
		}
	}
	return response, err
}

// lasted records a relayed batch. It reports whether they have kept arriving for the given period,
// and then starts a new series.
func (r *relays) lasted(period time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if now.Sub(r.last) > 2*period {
		r.first = now
	}
	r.last = now
	if now.Sub(r.first) < period {
		return false
	}
	r.first = now
	return true
}
