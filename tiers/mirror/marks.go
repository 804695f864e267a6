package mirror

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// marks provides monotonic reads. For each session, it tracks the highest zxid that the session has
// seen, so that the cache never serves it an older state, and the number of its transactions in
// flight.
type marks struct {
	// all is the highest zxid that any caller has seen. free is the highest seen by callers without
	// a session, and is a lower bound for every session.
	all, free atomic.Int64
	allFresh  atomic.Pointer[freshness] // applies to all sessions; written under mu

	mu     sync.Mutex
	recent map[tiers.SessionID]mark // guarded by mu
	older  map[tiers.SessionID]mark // marks from the previous generation; guarded by mu
	turned time.Time                // when the current generation began; guarded by mu
	// anyFresh is the strictest freshness requirement of any session. It applies to sessions that
	// are not tracked individually. Guarded by mu.
	anyFresh freshness
}

type mark struct {
	zxid  tiers.Zxid
	open  int
	fresh freshness
}

// freshness is a session's minimum requirement for cached reads: the cache must contain every write
// acknowledged before these times. There is one time for the Raft-replicated tree and one for all
// others.
type freshness struct{ replicated, other time.Time }

func (f *freshness) raise(now time.Time, replicated bool) {
	if f.other = now; replicated {
		f.replicated = now
	}
}

// requireFresh prevents a session, or all sessions if id is zero, from reading cached data that may
// lack a change made before this call. Caches of the Raft-replicated tree are affected only if the
// replicated flag is set.
func (m *marks) requireFresh(id tiers.SessionID, replicated bool) {
	m.change(id, func(x *mark) {
		now := time.Now()
		x.fresh.raise(now, replicated)
		if m.anyFresh.raise(now, replicated); id == 0 {
			f := m.anyFresh
			m.allFresh.Store(&f)
		}
	})
}

// freshAfter returns the time up to which a cache must contain all writes before it may serve the
// session; see requireFresh.
func (m *marks) freshAfter(id tiers.SessionID, replicated bool) (at time.Time) {
	include := func(f freshness) {
		t := f.other
		if replicated {
			t = f.replicated
		}
		if t.After(at) {
			at = t
		}
	}
	if f := m.allFresh.Load(); f != nil {
		include(*f)
	}
	if id != 0 {
		include(m.change(id, func(*mark) {}).fresh)
	}
	return at
}

// generation is the minimum time for which the highest zxid seen by an idle session is remembered.
// Afterwards, the session is assumed to have seen the highest zxid that any caller has seen.
const generation = time.Minute

func raise(to *atomic.Int64, z tiers.Zxid) {
	for {
		old := to.Load()
		if int64(z) <= old || to.CompareAndSwap(old, int64(z)) {
			return
		}
	}
}

// forget resets all observed zxids, after the source has changed to a different cluster.
func (m *marks) forget() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.all.Store(0)
	m.free.Store(0)
	for _, some := range []map[tiers.SessionID]mark{m.recent, m.older} {
		for id, x := range some {
			x.zxid = 0
			some[id] = x
		}
	}
}

// of returns the highest zxid that a session has seen, and whether it has transactions in flight.
func (m *marks) of(id tiers.SessionID) (seen tiers.Zxid, open bool) {
	if id == 0 {
		return tiers.Zxid(m.all.Load()), false
	}
	x := m.change(id, func(*mark) {})
	return max(x.zxid, tiers.Zxid(m.free.Load())), x.open > 0
}

// observe records that a session has seen zxid z.
func (m *marks) observe(id tiers.SessionID, z tiers.Zxid) {
	raise(&m.all, z)
	if id == 0 {
		raise(&m.free, z)
		return
	}
	m.change(id, func(x *mark) { x.zxid = max(x.zxid, z) })
}

// count adjusts the number of a session's in-flight transactions by 1 or -1.
func (m *marks) count(id tiers.SessionID, by int) {
	if id != 0 {
		m.change(id, func(x *mark) { x.open += by })
	}
}

func (m *marks) change(id tiers.SessionID, f func(*mark)) mark {
	m.mu.Lock()
	defer m.mu.Unlock()
	x, ok := m.recent[id]
	if !ok {
		if now := time.Now(); m.recent == nil || now.Sub(m.turned) > generation {
			m.rotate(now)
		}
		if x, ok = m.older[id]; !ok {
			x.zxid, x.fresh = tiers.Zxid(m.all.Load()), m.anyFresh
		}
	}
	f(&x)
	m.recent[id] = x
	return x
}

// rotate bounds memory use by forgetting the sessions that have been idle since the previous
// rotation, unless they have transactions in flight. The caller must hold m.mu.
func (m *marks) rotate(now time.Time) {
	last := m.older
	m.older, m.recent, m.turned = m.recent, make(map[tiers.SessionID]mark), now
	for id, x := range last {
		if _, later := m.older[id]; !later && x.open > 0 {
			m.recent[id] = x
		}
	}
}
