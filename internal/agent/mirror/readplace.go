package mirror

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// readPlace is the place of a forwarded Follow among its session's requests. If the member fails
// the read, the cache can serve it in that place, although the session has sent further requests:
//
//   - The read waits for the earlier reads and writes, because the member may have rejected it
//     ahead of its turn.
//   - It must not follow a later read that has shown a state, which may be older than the cache's.
//   - It must not show a later write, or any change that such a write has caused. That holds if its
//     subtrees have not advanced since the read began, and during an outage they do not.
//   - It must not set a watch on a state that precedes an event that has arrived meanwhile. That
//     event follows the response, and would overtake the event of a change that the cache lacks.
//
// For example, a reconnecting client sends setWatches and updates its registration. A restarted
// member rejects the first request and applies the second. The cache still has the state that
// preceded both, so it checks the watches. If the quorum has just returned and a feed has updated
// the subtree, the read fails instead, and the client restores its watches after a reconnect.
type readPlace struct {
	turn    readTurn
	writes  uint64     // the session's mark.writes when the read began
	event   tiers.Zxid // its mark.lastEvent
	updates uint64     // Mirror.updates when the read began
}

// placeRead records a Follow that is about to be sent. The caller must finish its turn.
func (t *Tier) placeRead(q *tiers.Query, c *tiers.Contract, follows bool) readPlace {
	place := readPlace{updates: t.mirror.updates.Load()}
	if !c.Linearizable {
		seen := t.marks.of(q.Session)
		place.writes, place.event = seen.writes, seen.lastEvent
	}
	place.turn = t.marks.queueRead(q.Session, c.ReplicatedZxids, follows)
	return place
}

// awaitPlace waits for the requests that precede q, and then reports whether the cache may serve q.
func (t *Tier) awaitPlace(q *tiers.Query, place readPlace) bool {
	ctx := t.mirror.ctx
	return place.turn.wait(ctx) && t.marks.awaitWrites(ctx, q.Session, place.writes) &&
		t.keepsOrder(q, place)
}

// keepsOrder reports whether a result of q from the cache precedes the session's later requests.
func (t *Tier) keepsOrder(q *tiers.Query, place readPlace) bool {
	seen := t.marks.of(q.Session)
	if place.turn.overtaken() || seen.lastEvent > place.event && t.watchesBefore(q, seen.lastEvent) {
		return false
	}
	if seen.writes == place.writes {
		return true
	}
	// With a quorum, a later write can succeed before a member has checked the read's watch. The
	// server would then have to withhold that write's result.
	if !t.up.inOutage() {
		return false
	}
	advanced := func(p tiers.Part) bool { return t.mirror.advancedSince(p.Path, place.updates) }
	return !advanced(tiers.Part{Path: q.Path}) && !slices.ContainsFunc(q.Parts, advanced)
}

// watchesBefore reports whether the cache would set a watch for q on a state of the replicated tree
// that precedes the commit z.
func (t *Tier) watchesBefore(q *tiers.Query, z tiers.Zxid) bool {
	if q.Watch == nil || !t.up.isReplicated(q.Path) {
		return false
	}
	c := t.mirror.find(q.Path)
	if c == nil {
		return true
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.zxid < z
}

// advancedSince reports whether the subtree that serves path has advanced since Mirror.updates had
// the given value. Loading a subtree from disk does not count, because that state is older.
func (m *Mirror) advancedSince(path string, updates uint64) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	c := m.copyFor(readPath(path))
	if c == nil {
		return false
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.lastUpdate > updates
}
