package sessionorder

import (
	"context"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/jute"
)

// OfflineHolderReads is the subject that counts the reads of cached routes that lock holders have
// sent to an offline agent.
const OfflineHolderReads = "reads under a lock at an offline agent"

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
	wasOffline := map[int]bool{} // at the previous poll
	for r.scenario.Agents > 0 && sleep(ctx, offlinePoll) {
		r.mu.Lock()
		for agent := r.scenario.Members; agent < r.scenario.Nodes(); agent++ {
			now := r.now()
			isOffline := embedded && nodes.Offline(agent) ||
				!embedded && r.faultBegan != 0 && now-r.faultBegan >= minOutage
			if times := offline[agent]; isOffline && wasOffline[agent] {
				// A replay can pause this goroutine for several polls.
				for at := times[len(times)-1] + offlinePoll; at < now; at += offlinePoll {
					offline[agent] = append(offline[agent], at)
				}
			}
			if isOffline {
				offline[agent] = append(offline[agent], now)
			}
			wasOffline[agent] = isOffline
		}
		r.history.offline, r.history.estimatedOutages = offline, !embedded
		r.mu.Unlock()
	}
}

// wasOffline reports whether a node was offline while r was in flight.
func (h *history) wasOffline(node int, r *request) bool {
	return h.offlineBetween(node, r.sent, r.answered)
}

// offlineBetween reports whether a node was offline at some time from start to end.
func (h *history) offlineBetween(node int, start, end time.Duration) bool {
	times := h.offline[node]
	i, _ := slices.BinarySearch(times, start-offlinePoll)
	return i < len(times) && times[i] <= end+offlinePoll
}

// isCacheable reports whether r is a read that an agent's cache can serve.
func (r *request) isCacheable() bool {
	isStrong := func(s step) bool { return atOrBelow(s.path, strongRoute) }
	return len(r.steps) > 0 && !r.writes() && r.op != jute.OpSync && !slices.ContainsFunc(r.steps, isStrong)
}

// isUnderLock reports whether r is a request of a lock holder. A ZooKeeper session is one from its
// create of an ephemeral znode on, except in read-only mode. It receives responses only while its
// lease is running.
func (k *checker) isUnderLock(c *connection, r *request) bool {
	first := k.sessions[c.session][0] // only the first request of a session creates such a znode
	if r.locked || c.readOnly || len(first.requests) == 0 {
		return r.locked
	}
	create := first.requests[0]
	return create.op == jute.OpCreate && create.succeeded() && len(create.steps) > 0 &&
		atOrBelow(create.steps[0].path, ephemeralDir)
}

// countOfflineHolderReads returns the count of OfflineHolderReads.
func (k *checker) countOfflineHolderReads() (n int) {
	for _, c := range k.connections {
		for _, r := range c.requests {
			if r.isCacheable() && k.isUnderLock(c, r) && k.offlineBetween(c.node, r.sent, r.sent) {
				n++
			}
		}
	}
	return n
}

// isStaleOfflineRead reports whether an offline agent can have served r from a cache that lacks a
// change that the session has seen. The state must still have existed, on a cached route, and the
// reader must hold no lock.
func (s *sequence) isStaleOfflineRead(r *request, limit int) bool {
	if r.writes() || len(r.shown) == 0 || !s.wasOffline(s.conn.node, r) || s.isUnderLock(s.conn, r) {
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
			s.renewed[w] = span{low: s.cursors[0].position, high: s.t.limit(m.at)}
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

// mayFireLate reports whether an offline agent can have left the unrestored watch w to the next
// member, because its cache contradicts the client about the existence of the znode. The cache may
// be the older one, so an event could be false.
func (s *sequence) mayFireLate(w watch, since span) bool {
	contradicts := func(c cursor) bool {
		if w.kind == existWatch {
			return since.lowered && s.t.exists(w.path, c.position)
		}
		return !s.t.exists(w.path, c.position)
	}
	return s.wasOffline(s.conn.node, s.conn.requests[0]) && slices.ContainsFunc(s.cursors, contradicts)
}

// mayRepeat reports whether e can report a change that precedes its restored watch, because the
// client's zxid was lowered. An offline agent must not report a deletion for that reason.
func (s *sequence) mayRepeat(e event, since span) bool {
	m := s.messages[s.index]
	offline := !s.estimatedOutages && s.offlineBetween(s.conn.node, m.at, m.at)
	return since.lowered && (e.kind != nodeDeleted || !offline)
}

// beganWithoutQuorum reports whether the server can have lacked a quorum at its first message.
func (c *connection) beganWithoutQuorum() bool {
	return c.readOnly || len(c.failovers) > 0 && len(c.received) > 0 &&
		c.failovers[0] <= c.received[0].at
}
