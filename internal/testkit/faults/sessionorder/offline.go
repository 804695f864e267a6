package sessionorder

import (
	"context"
	"slices"
	"time"

	"github.com/strata-coord/strata/zkcompat/jute"
)

const (
	// offlinePoll is the interval at which a run checks whether its agents are offline.
	offlinePoll = 10 * time.Millisecond
	// minOutage is the documented time for which an agent searches for a member before it is
	// offline.
	minOutage = 700 * time.Millisecond
)

// recordOutages fills in history.offline until ctx is done. An agent in another process counts as
// offline once the latest fault is minOutage old.
func (r *run) recordOutages(ctx context.Context) {
	nodes, embedded := r.deployment.(Embedded)
	offline := map[int][]time.Duration{}
	for r.scenario.Agents > 0 && sleep(ctx, offlinePoll) {
		r.mu.Lock()
		for agent := r.scenario.Members; agent < r.scenario.Nodes(); agent++ {
			now := r.now()
			if embedded && nodes.Offline(agent) ||
				!embedded && r.faultBegan != 0 && now-r.faultBegan >= minOutage {
				offline[agent] = append(offline[agent], now)
			}
		}
		r.history.offline = offline
		r.mu.Unlock()
	}
}

// wasOffline reports whether a node was offline while r was in flight.
func (h *history) wasOffline(node int, r *request) bool {
	times := h.offline[node]
	i, _ := slices.BinarySearch(times, r.sent-offlinePoll)
	return i < len(times) && times[i] <= r.answered+offlinePoll
}

// isStaleOfflineRead reports whether an offline agent can have served r from a cache that lacks a
// change that the session has seen. The state must still have existed, on a cached route.
func (s *sequence) isStaleOfflineRead(r *request, limit int) bool {
	if r.writes() || len(r.shown) == 0 || !s.wasOffline(s.conn.node, r) {
		return false
	}

	// After the first event of a write, the cache can still be in the state before that write.
	seen := min(limit, s.cursors[len(s.cursors)-1].position)
	betweenWrites := slices.ContainsFunc(s.cursors, func(c cursor) bool { return c.unsent == 0 })
	if !betweenWrites {
		seen--
	}
	existed := !slices.ContainsFunc(r.shown, func(o observation) bool {
		return atOrBelow(o.path, strongRoute) ||
			s.t.firstExplaining(&request{shown: []observation{o}}, 0, seen) < 0
	})
	return existed && (!betweenWrites || !s.t.explains(r, seen))
}

// recordRenewal records whether the response m of an offline agent sets a one-shot watch that the
// client already has. The agent may have fired that watch and queued its event behind m. The read
// has then set a second watch on the outdated state, which reports the change again.
func (s *sequence) recordRenewal(m message) {
	set := watchSet{}
	set.update(m)
	for w := range set {
		if s.watches[w] && s.wasOffline(s.conn.node, m.request) {
			s.renewed[w] = span{s.cursors[0].position, s.t.limit(m.at)}
		}
	}
}

// consumeRenewal reports whether e can be the second event of a renewed watch.
func (s *sequence) consumeRenewal(e event) bool {
	since, ok := s.renewed[e.oneShotWatch()]
	delete(s.renewed, e.oneShotWatch())
	return ok && s.missedWhileDisconnected(e, since, since.high)
}

// mayBeUnrestored reports whether the current response can come from the cache of an agent that has
// no quorum, and has failed to restore w. It can then show later changes of other znodes.
func (s *sequence) mayBeUnrestored(w watch) bool {
	first, m := s.conn.requests[0], s.messages[s.index]
	isStrong := func(o observation) bool { return atOrBelow(o.path, strongRoute) }
	cached := !m.request.writes() && !s.t.eventual && !slices.ContainsFunc(m.request.shown, isStrong)
	return cached && s.conn.beganWithoutQuorum() && s.failedOverSince(m.at) &&
		first.op == jute.OpSetWatches2 && slices.Contains(first.watches, w)
}

// beganWithoutQuorum reports whether the server can have lacked a quorum at its first message.
func (c *connection) beganWithoutQuorum() bool {
	return c.readOnly || len(c.failovers) > 0 && len(c.received) > 0 &&
		c.failovers[0] <= c.received[0].at
}
