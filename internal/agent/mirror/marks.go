package mirror

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

// marks provides monotonic reads. It tracks the latest commit of which each client has learned, so
// that the cache never serves it an older state, and each session's transactions in flight.
//
// There are two kinds of clients:
//
//   - The Go callers of the process are one client, because they share memory. Their reads must
//     include every commit that any caller has seen, whichever sessions they use.
//   - Each session that a server holds for a remote client is a client of its own. Its reads have a
//     context from sideband.ForClient, and must include only what that session has seen. A busy
//     writer therefore neither sends their reads to the member, nor stalls them during a failover.
type marks struct {
	all      atomic.Int64              // the highest zxid that any caller has seen
	allFresh atomic.Pointer[freshness] // applies to all sessions; written under mu
	raised   notify.Signal             // signaled when the result of highest changes

	mu     sync.Mutex
	recent map[tiers.SessionID]*mark // guarded by mu
	older  map[tiers.SessionID]*mark // marks from the previous generation; guarded by mu
	turned time.Time                 // when the current generation began; guarded by mu
	// anyFresh is the strictest freshness requirement of any session. It applies to sessions that
	// are not tracked individually. Guarded by mu.
	anyFresh freshness
}

type mark struct {
	zxid    tiers.Zxid // cached reads must include this commit
	resumed tiers.Zxid // the commit that the client had seen when it last resumed the session
	// lastEvent is the latest commit of which the session has received an event.
	lastEvent tiers.Zxid
	fresh     freshness
	events    uint64 // the number of events that the session has received
	writes    uint64 // the number of transactions that it has submitted
	// open holds the numbers of the transactions in flight, in ascending order. Only its length may
	// be used without marks.mu.
	open []uint64

	replicatedReads, otherReads *readQueue // nil until needed
}

// freshness holds the positions that a session's cached reads must include, apart from its zxid.
type freshness struct {
	// watch is the start of its latest persistent watch, of which only the time is known. It
	// applies to every tree.
	watch position
	// The following apply outside the replicated tree. other is the latest position that the
	// session has seen there, and undated the latest from a member that reports no Seq.
	other, undated position
}

// include raises f to at least g.
func (f *freshness) include(g *freshness) {
	f.watch.include(g.watch)
	f.other.include(g.other)
	f.undated.include(g.undated)
}

// freshnessAt returns the requirement that follows from a result or event with the given Seq.
func freshnessAt(seq tiers.Seq) freshness {
	if seq == 0 {
		return freshness{undated: positionAt(0, 0)}
	}
	return freshness{other: positionAt(0, seq)}
}

// requireFresh prevents a session, or all sessions if id is zero, from reading cached data that may
// lack a change made before this call.
func (m *marks) requireFresh(id tiers.SessionID) {
	m.change(id, func(x *mark) { m.raiseFreshness(id, x, freshness{watch: positionAt(0, 0)}) })
}

// observeSeq records a result that shows the state seq outside the replicated tree.
func (m *marks) observeSeq(id tiers.SessionID, seq tiers.Seq) {
	m.change(id, func(x *mark) { m.raiseFreshness(id, x, freshnessAt(seq)) })
}

// raiseFreshness adds a requirement to the mark x of a session. The caller must hold m.mu.
func (m *marks) raiseFreshness(id tiers.SessionID, x *mark, need freshness) {
	x.fresh.include(&need)
	m.anyFresh.include(&need)
	if id == 0 {
		f := m.anyFresh
		m.allFresh.Store(&f)
	}
	m.raised.Set()
}

// highest returns the latest positions that any session has seen, in the replicated tree and in
// other trees.
func (m *marks) highest() (tiers.Zxid, position) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return tiers.Zxid(m.all.Load()), m.anyFresh.other
}

// observeEvent records that a session is about to receive ev, which its cached reads must reflect
// from now on.
func (m *marks) observeEvent(id tiers.SessionID, ev *tiers.Event, replicated bool) {
	shown := max(ev.Zxid, ev.Until)
	if replicated {
		m.raiseAll(shown)
	}
	m.change(id, func(x *mark) {
		x.events++
		if replicated {
			x.zxid, x.lastEvent = max(x.zxid, shown), max(x.lastEvent, shown)
		} else {
			m.raiseFreshness(id, x, freshnessAt(ev.Seq))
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
	for _, some := range []map[tiers.SessionID]*mark{m.recent, m.older} {
		for _, x := range some {
			x.zxid, x.resumed, x.lastEvent = 0, 0, 0
		}
	}
}

// of returns the requirements for the cached reads of a session.
func (m *marks) of(id tiers.SessionID) (x mark) {
	if id == 0 {
		x.zxid = tiers.Zxid(m.all.Load())
	} else {
		x = m.change(id, func(*mark) {})
	}
	if f := m.allFresh.Load(); f != nil {
		x.fresh.include(f)
	}
	return x
}

// observe records a result that shows the commit z. It returns the number of events that the
// session has received.
func (m *marks) observe(id tiers.SessionID, z tiers.Zxid) (events uint64) {
	m.raiseAll(z)
	if id == 0 {
		return 0
	}
	return m.change(id, func(x *mark) { x.zxid = max(x.zxid, z) }).events
}

// observeResumed records that a client that has seen the commit z has resumed its session.
func (m *marks) observeResumed(id tiers.SessionID, z tiers.Zxid) {
	m.raiseAll(z)
	m.change(id, func(x *mark) { x.zxid, x.resumed = max(x.zxid, z), z })
}

// beginRead raises the mark of a Go caller's session to that of all Go callers.
func (m *marks) beginRead(ctx context.Context, id tiers.SessionID) {
	if id != 0 && !sideband.IsForClient(ctx) {
		m.observe(id, tiers.Zxid(m.all.Load()))
	}
}

// raiseAll records that some caller has seen zxid z.
func (m *marks) raiseAll(z tiers.Zxid) {
	if int64(z) > m.all.Load() {
		raise(&m.all, z)
		m.raised.Set()
	}
}

// beginWrite records a transaction of a session, and returns its number for endWrite.
func (m *marks) beginWrite(id tiers.SessionID) uint64 {
	if id == 0 {
		return 0
	}
	return m.change(id, func(x *mark) {
		x.writes++
		x.open = append(x.open, x.writes)
	}).writes
}

// endWrite records that transaction n of a session is no longer in flight.
func (m *marks) endWrite(id tiers.SessionID, n uint64) {
	if id != 0 {
		m.change(id, func(x *mark) { x.open = removeNumber(x.open, n) })
	}
}

// awaitWrites blocks until the first n transactions of a session have ended. It returns false if
// ctx is done first. Only reads that a member has failed wait here, so polling suffices.
func (m *marks) awaitWrites(ctx context.Context, id tiers.SessionID, n uint64) bool {
	for poll := feedPoll(); ; {
		var ended bool
		m.change(id, func(x *mark) { ended = len(x.open) == 0 || x.open[0] > n })
		if ended || poll.Wait(ctx) != nil {
			return ended
		}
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
		if x = cmp.Or(m.recent[id], m.older[id]); x == nil { // rotate keeps busy marks in recent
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
		inFlight := len(x.open) > 0 || x.replicatedReads.busy() || x.otherReads.busy()
		if m.older[id] == nil && inFlight {
			m.recent[id] = x
		}
	}
}
