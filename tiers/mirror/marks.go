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
	recent map[tiers.SessionID]*mark // guarded by mu
	older  map[tiers.SessionID]*mark // marks from the previous generation; guarded by mu
	turned time.Time                 // when the current generation began; guarded by mu
	// anyFresh is the strictest freshness requirement of any session. It applies to sessions that
	// are not tracked individually. Guarded by mu.
	anyFresh freshness
}

type mark struct {
	zxid  tiers.Zxid // cached reads must include this commit
	open  int        // the number of transactions in flight
	fresh freshness
	// lastEvent is when the session last received an event outside the replicated tree.
	lastEvent time.Time
	events    uint64 // the number of events that the session has received
	writes    uint64 // the number of transactions that it has submitted

	replicatedReads, otherReads *readQueue // nil until needed
}

// freshness is a session's minimum requirement for cached reads: the cache must contain every write
// acknowledged before these times. The time all applies to every tree, and other, which is never
// earlier, only to trees without replicated zxids.
type freshness struct {
	all, other time.Time
	seq        tiers.Seq // of the last event that was delivered before other
}

// include raises f to at least g.
func (f *freshness) include(g *freshness) {
	if g.all.After(f.all) {
		f.all = g.all
	}
	if g.other.After(f.other) {
		f.other = g.other
	}
	f.seq = max(f.seq, g.seq)
}

// after returns the time up to which a cache of the given kind of tree must contain all writes.
func (f *freshness) after(replicated bool) time.Time {
	if replicated {
		return f.all
	}
	return f.other
}

// requireFresh prevents a session, or all sessions if id is zero, from reading cached data that may
// lack a change made before this call. Caches of the Raft-replicated tree are affected only if the
// replicated flag is set.
func (m *marks) requireFresh(id tiers.SessionID, replicated bool) {
	m.change(id, func(x *mark) { m.raiseFreshness(id, x, replicated, 0) })
}

// raiseFreshness implements requireFresh. The caller must hold m.mu.
func (m *marks) raiseFreshness(id tiers.SessionID, x *mark, replicated bool, seq tiers.Seq) {
	now := freshness{other: time.Now(), seq: seq}
	if replicated {
		now.all = now.other
	}
	x.fresh.include(&now)
	if m.anyFresh.include(&now); id == 0 {
		f := m.anyFresh
		m.allFresh.Store(&f)
	}
}

// observeEvent records that a session is about to receive ev, which its cached reads must reflect
// from now on.
func (m *marks) observeEvent(id tiers.SessionID, ev *tiers.Event, replicated bool) {
	shown := max(ev.Zxid, ev.Until)
	if replicated {
		m.raiseShared(id, shown)
	}
	m.change(id, func(x *mark) {
		x.events++
		if replicated {
			x.zxid = max(x.zxid, shown)
		} else {
			m.raiseFreshness(id, x, false, ev.Seq)
			x.lastEvent = x.fresh.other
		}
	})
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
	for _, some := range []map[tiers.SessionID]*mark{m.recent, m.older} {
		for _, x := range some {
			x.zxid = 0
		}
	}
}

// of returns the requirements for the cached reads of a session.
func (m *marks) of(id tiers.SessionID) (x mark) {
	if id == 0 {
		x.zxid = tiers.Zxid(m.all.Load())
	} else {
		x = m.change(id, func(*mark) {})
		x.zxid = max(x.zxid, tiers.Zxid(m.free.Load()))
	}
	if f := m.allFresh.Load(); f != nil {
		x.fresh.include(f)
	}
	return x
}

// observe records a result that shows the commit z. It returns the number of events that the
// session has received.
func (m *marks) observe(id tiers.SessionID, z tiers.Zxid) (events uint64) {
	if m.raiseShared(id, z); id == 0 {
		return 0
	}
	return m.change(id, func(x *mark) { x.zxid = max(x.zxid, z) }).events
}

// raiseShared records that a session has seen zxid z in the marks that several sessions share.
func (m *marks) raiseShared(id tiers.SessionID, z tiers.Zxid) {
	if raise(&m.all, z); id == 0 {
		raise(&m.free, z)
	}
}

// count adjusts the number of a session's in-flight transactions by 1 or -1.
func (m *marks) count(id tiers.SessionID, by int) {
	if id != 0 {
		m.change(id, func(x *mark) { x.open, x.writes = x.open+by, x.writes+uint64(max(by, 0)) })
	}
}

// queueRead records a Follow that a session sends to the member.
func (m *marks) queueRead(id tiers.SessionID, replicated, follows bool) (turn readTurn) {
	m.change(id, func(x *mark) {
		q := &x.otherReads
		if replicated {
			q = &x.replicatedReads
		}
		if *q == nil {
			*q = new(readQueue)
		}
		turn = (*q).push(follows)
	})
	return turn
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
			x = &mark{zxid: tiers.Zxid(m.all.Load()), fresh: m.anyFresh}
		}
		m.recent[id] = x
	}
	f(x)
	return *x
}

// rotate bounds memory use by forgetting the sessions that have been idle since the previous
// rotation, unless they have requests in flight. The caller must hold m.mu.
func (m *marks) rotate(now time.Time) {
	last := m.older
	m.older, m.recent, m.turned = m.recent, make(map[tiers.SessionID]*mark), now
	for id, x := range last {
		if m.older[id] == nil && (x.open > 0 || x.replicatedReads.busy() || x.otherReads.busy()) {
			m.recent[id] = x
		}
	}
}
