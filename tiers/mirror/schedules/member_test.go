package schedules

import (
	"bytes"
	"iter"
	"maps"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/feed"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// member learns the truth, sometimes late, and feeds mirrors. But for Feed, its methods are for the
// goroutine of the schedule.
type member struct {
	w      *world
	id     uint64
	lags   []time.Duration // by strand: how late it learns
	next   []int           // by strand: how many states it has learnt
	number uint64          // of txns
	starts uint64
	rest   []tiers.Change // the bug: the second half of a txn

	tree *tree.Tree // nil in the gossip tier
	view *view      // nil in the replicated tree

	mu     sync.Mutex
	feeder *feed.Feeder // guarded by mu
	// fresh is a time before which all that was acknowledged is here; zero: it has only just
	// started. Guarded by mu.
	fresh time.Time
}

func newMember(w *world, id uint64) *member {
	n := len(w.truth.strands)
	m := &member{w: w, id: id, lags: make([]time.Duration, n), next: make([]int, n)}
	if w.gossip {
		m.view = &view{znodes: make(map[string]tiers.Change),
			kids: make(map[string]map[string]bool)}
	} else {
		m.tree = tree.New()
	}
	m.learn()
	m.start()
	return m
}

// start begins to feed. In the gossip tier, positions are those of one start of one member.
func (m *member) start() {
	m.starts++
	o := feed.Options{Tree: m.tree, Fresh: m.freshNow, Order: func() uint64 { return 1 }}
	if m.view != nil {
		order := m.id<<32 + m.starts
		o.Tree, o.Order = m.view, func() uint64 { return order }
		if m.w.flaw == flawOrder {
			o.Order = func() uint64 { return 1 }
		}
	}
	m.mu.Lock()
	m.feeder = feed.New(o)
	m.mu.Unlock()
}

func (m *member) freshNow() (at time.Time, known bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.fresh, !m.fresh.IsZero()
}

// Feed implements [tiers.Feeder].
func (m *member) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	m.mu.Lock()
	f := m.feeder
	m.mu.Unlock()
	return f.Feed(q)
}

// learn takes in what has reached it by now.
func (m *member) learn() {
	m.mu.Lock() // the feeder asks how fresh it is first, and so sees all of it or nothing
	defer m.mu.Unlock()
	now, late := time.Now(), time.Duration(0)
	if len(m.rest) > 0 {
		m.view.take(m.rest)
		m.rest = nil
	}
	for i := range m.next {
		states := m.w.truth.strands[i].states
		for m.next[i] < len(states) && !states[m.next[i]].at.After(now.Add(-m.lags[i])) {
			m.apply(&states[m.next[i]])
			m.next[i]++
		}
		late = max(late, m.lags[i])
	}
	if at := now.Add(-late); at.After(m.fresh) {
		m.fresh = at
	}
}

func (m *member) apply(s *state) {
	if m.view != nil {
		changes := s.changes
		if n := len(changes) / 2; m.w.flaw == flawHalf && n > 0 {
			changes, m.rest = changes[:n], append(m.rest, changes[n:]...)
		}
		m.view.take(changes)
		return
	}
	m.number++
	if _, err := m.tree.Apply(s.at.UnixMilli(), origin, m.number, s.txn); err != nil {
		m.w.complain("the member refuses a txn: %v", err)
	}
}

// restart ends all feeds. The next start has the same state, and remembers none of the changes.
func (m *member) restart() {
	m.mu.Lock()
	f := m.feeder
	m.fresh = time.Time{}
	m.mu.Unlock()
	f.Close()
	m.forget()
	m.start()
}

// forget keeps the state, and not how it came about: as with a snapshot from the leader.
func (m *member) forget() {
	if m.view != nil {
		m.view.forget()
		return
	}
	s, err := m.tree.Snapshot()
	if err == nil {
		var b bytes.Buffer
		if _, err = s.WriteTo(&b); err == nil {
			err = m.tree.Restore(&b)
		}
		s.Release()
	}
	if err != nil {
		m.w.complain("the member's snapshot: %v", err)
	}
}

func (m *member) close() {
	m.mu.Lock()
	f := m.feeder
	m.mu.Unlock()
	f.Close()
}

// view is what gossip has told one member, in the order in which it came.
type view struct {
	mu      sync.RWMutex
	history feed.History               // guarded by mu
	znodes  map[string]tiers.Change    // guarded by mu
	kids    map[string]map[string]bool // names, by parent; guarded by mu
}

// take takes in what a commit has changed.
func (v *view) take(changes []tiers.Change) {
	v.mu.Lock()
	defer v.mu.Unlock()
	at := v.history.At() + 1
	for _, z := range changes {
		_, there := v.znodes[z.Path]
		if there {
			v.history.Changed(at, z.Path, nil)
		} else if !z.Deleted {
			v.history.Created(at, z.Path)
		}
		parent, name := tiers.SplitPath(z.Path)
		if v.kids[parent] == nil {
			v.kids[parent] = make(map[string]bool)
		}
		if z.Deleted {
			delete(v.znodes, z.Path)
			delete(v.kids[parent], name)
		} else {
			v.znodes[z.Path], v.kids[parent][name] = z, true
		}
	}
	v.history.Commit(at)
}

func (v *view) forget() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.history.Reset(v.history.At())
}

// View implements [feed.Tree].
func (v *view) View(f func(feed.Moment)) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	f(moment{v})
}

type moment struct{ v *view }

func (m moment) History() *feed.History { return &m.v.history }

func (m moment) Read(z *tiers.Change) bool {
	is, ok := m.v.znodes[z.Path]
	if ok {
		*z = is
	}
	return ok
}

func (m moment) Children(path string) iter.Seq[string] { return maps.Keys(m.v.kids[path]) }
