package eventual

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
)

// Kept counts the ephemeral znodes of an unreachable member that remain visible only because there
// is no quorum to decide whether their sessions have expired.
type Kept struct {
	Member string `json:"member"`
	Znodes int    `json:"znodes"`
	// Since is the last time at which that member was known to be alive. If the local member has
	// never seen it, Since is the local member's start time.
	Since time.Time `json:"since"`
}

const (
	// keptAge is the minimum time for which the result of Tier.Kept is cached. If computing it is
	// slow, it is instead cached for keptCost times as long as the computation took.
	keptAge  = 250 * time.Millisecond
	keptCost = 50
	// keptBatch is the number of sessions to count before releasing the view's lock to writers.
	keptBatch = 500
)

// keptCache caches the result of Tier.Kept. Its mutex must be acquired before view.mu.
type keptCache struct {
	mu    sync.Mutex
	list  []Kept    // the cached result, which is never modified; guarded by mu
	until time.Time // when the cached result expires; guarded by mu
}

// Kept reports, for each unreachable member, the ephemeral znodes that remain visible because there
// is no quorum to expire their sessions. The result is sorted by member name, is nil while there is
// a quorum, and must not be modified. Counting takes time proportional to the number of sessions,
// so the result is cached and can be several seconds old.
func (t *Tier) Kept() []Kept {
	h := t.membership()
	if t.decided(h) {
		return nil
	}
	k := &t.kept
	k.mu.Lock()
	defer k.mu.Unlock()
	if now := time.Now(); now.After(k.until) {
		k.list = t.countKept(h, now)
		k.until = time.Now().Add(max(keptAge, keptCost*time.Since(now)))
	}
	return k.list
}

// decided reports whether a majority is reachable that can decide which sessions are alive.
func (t *Tier) decided(h *membership) bool {
	if t.cfg.Register != nil {
		return t.cfg.Register.Decides()
	}
	return h.majority
}

func (t *Tier) countKept(h *membership, now time.Time) (list []Kept) {
	away := make(map[crdt.Origin][]int64) // the sessions of each unreachable host
	v := t.view
	v.mu.RLock()
	for host, sessions := range v.hosted {
		if h.absentFor(host, now) > 0 {
			away[host] = slices.Collect(maps.Keys(sessions))
		}
	}
	v.mu.RUnlock()
	byName := make(map[string]Kept)
	for host, sessions := range away {
		d, n := h.absentFor(host, now), 0
		for batch := range slices.Chunk(sessions, keptBatch) {
			v.mu.RLock()
			for _, session := range batch {
				n += v.kept(host, session, d)
			}
			v.mu.RUnlock()
		}
		if n == 0 {
			continue
		}
		since := now.Add(-d)
		if k, more := byName[host.Name]; more { // another incarnation of the same member
			n += k.Znodes
			if k.Since.Before(since) {
				since = k.Since
			}
		}
		byName[host.Name] = Kept{Member: host.Name, Znodes: n, Since: since}
	}
	return slices.SortedFunc(maps.Values(byName),
		func(a, b Kept) int { return cmp.Compare(a.Member, b.Member) })
}

// kept counts the ephemeral znodes of a session that are still visible although their member has
// been unreachable for longer than the session timeout. The caller must hold v.mu.
func (v *view) kept(host crdt.Origin, session int64, away time.Duration) (n int) {
	if v.hidden[host][session] {
		return 0
	}
	for path := range v.owned.by(session) {
		r := v.records.Of(path, session)
		if away <= time.Duration(r.Timeout)*time.Millisecond {
			return 0 // all records of a session have the same timeout
		}
		if z := v.znodes[path]; r.Host == host && z != nil && z.record == r {
			n++
		}
	}
	return n
}
