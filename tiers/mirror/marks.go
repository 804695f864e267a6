package mirror

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// marks remember which state of the replicated tree each session has seen, so that it is shown no
// earlier one, and how many of its txns are not answered.
type marks struct {
	// all is what anybody has seen here, and free what callers without a session have: these count
	// for everybody.
	all, free atomic.Int64
	allFresh  atomic.Pointer[freshness] // applies to all sessions; written under mu

	mu     sync.Mutex
	recent map[tiers.SessionID]mark // guarded by mu
	older  map[tiers.SessionID]mark // from the generation before; guarded by mu
	turned time.Time                // when it began; guarded by mu
	// anyFresh is the latest freshness of any session, for those without a mark. Guarded by mu.
	anyFresh freshness
}

type mark struct {
	zxid  tiers.Zxid
	open  int
	fresh freshness
}

// freshness holds the times after which a copy must have been confirmed to serve a session.
type freshness struct{ replicated, other time.Time }

func (f *freshness) raise(now time.Time, replicated bool) {
	if f.other = now; replicated {
		f.replicated = now
	}
}

// requireFresh keeps a session, or all sessions if id is zero, from reading copies that may lack a
// change made before now. Copies of the replicated tree are only affected if replicated is set.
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

// freshAfter returns the time that requireFresh has set for a session and a kind of tree.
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

// generation is how long an unused mark is kept at least. Without one, a session counts as if it
// had seen all that anybody has.
const generation = time.Minute

func raise(to *atomic.Int64, z tiers.Zxid) {
	for {
		old := to.Load()
		if int64(z) <= old || to.CompareAndSwap(old, int64(z)) {
			return
		}
	}
}

// forget begins anew, for another tree.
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

// of returns what a session has seen, and whether it has txns without an answer.
func (m *marks) of(id tiers.SessionID) (seen tiers.Zxid, open bool) {
	if id == 0 {
		return tiers.Zxid(m.all.Load()), false
	}
	x := m.change(id, func(*mark) {})
	return max(x.zxid, tiers.Zxid(m.free.Load())), x.open > 0
}

// note raises what a session has seen.
func (m *marks) note(id tiers.SessionID, z tiers.Zxid) {
	raise(&m.all, z)
	if id == 0 {
		raise(&m.free, z)
		return
	}
	m.change(id, func(x *mark) { x.zxid = max(x.zxid, z) })
}

// count counts a txn in (1) or out (-1).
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
			m.turn(now)
		}
		if x, ok = m.older[id]; !ok {
			x.zxid, x.fresh = tiers.Zxid(m.all.Load()), m.anyFresh
		}
	}
	f(&x)
	m.recent[id] = x
	return x
}

// turn begins a generation. Callers hold mu.
func (m *marks) turn(now time.Time) {
	last := m.older
	m.older, m.recent, m.turned = m.recent, make(map[tiers.SessionID]mark), now
	for id, x := range last {
		if _, later := m.older[id]; !later && x.open > 0 {
			m.recent[id] = x
		}
	}
}
