package schedules

import (
	"bytes"
	"iter"
	"maps"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/store/feed"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
)

// member replicates the model, possibly with a lag, and feeds mirrors. Only Feed may be called
// outside the schedule goroutine.
type member struct {
	w      *simulation
	id     uint64
	lags   []time.Duration // replication lag per write log
	next   []int           // number of applied states per write log
	number uint64          // number of applied transactions
	starts uint64
	rest   []tiers.Change // bugPartialTxn: the withheld half of a transaction

	tree *tree.Tree // nil in the gossip tier
	view *view      // nil in the replicated tree

	mu     sync.Mutex
	feeder *feed.Feeder // guarded by mu
	// All writes acknowledged before fresh have been applied. It is zero just after a restart.
	// Guarded by mu.
	fresh time.Time
}

func newMember(w *simulation, id uint64) *member {
	n := len(w.model.logs)
	m := &member{w: w, id: id, lags: make([]time.Duration, n), next: make([]int, n)}
	if w.gossip {
		m.view = &view{znodes: make(map[string]tiers.Change),
			children: make(map[string]map[string]bool)}
	} else {
		m.tree = tree.New()
	}
	m.catchUp()
	m.start()
	return m
}

// start creates the feeder. In the gossip tier, positions are valid only for one run of one member.
func (m *member) start() {
	m.starts++
	o := feed.Options{Tree: m.tree, Fresh: m.freshNow, Order: func() uint64 { return 1 }}
	if m.view != nil {
		order := m.id<<32 + m.starts
		o.Tree, o.Order = m.view, func() uint64 { return order }
		if m.w.injectedBug == bugForeignPosition {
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

// catchUp applies all states that are older than the member's lag.
func (m *member) catchUp() {
	m.mu.Lock() // the feeder calls freshNow first, so it sees all of this update or none
	defer m.mu.Unlock()
	now, late := time.Now(), time.Duration(0)
	if len(m.rest) > 0 {
		m.view.apply(m.rest)
		m.rest = nil
	}
	for i := range m.next {
		states := m.w.model.logs[i].states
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
		if n := len(changes) / 2; m.w.injectedBug == bugPartialTxn && n > 0 {
			changes, m.rest = changes[:n], append(m.rest, changes[n:]...)
		}
		m.view.apply(changes)
		return
	}
	m.number++
	if _, err := m.tree.Apply(s.at.UnixMilli(), origin, m.number, s.txn); err != nil {
		m.w.failf("member failed to apply a transaction: %v", err)
	}
}

// restart closes all feeds. The member keeps its state but loses its change history.
func (m *member) restart() {
	m.mu.Lock()
	f := m.feeder
	m.fresh = time.Time{}
	m.mu.Unlock()
	f.Close()
	m.forget()
	m.start()
}

// forget drops the change history, as installing a snapshot does.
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
		m.w.failf("member failed to snapshot and restore: %v", err)
	}
}

func (m *member) close() {
	m.mu.Lock()
	f := m.feeder
	m.mu.Unlock()
	f.Close()
}

// view is one member's state in the gossip tier, with changes in arrival order.
type view struct {
	mu       sync.RWMutex
	history  feed.History               // guarded by mu
	znodes   map[string]tiers.Change    // guarded by mu
	children map[string]map[string]bool // names, by parent; guarded by mu
}

// apply applies the changes of one commit.
func (v *view) apply(changes []tiers.Change) {
	v.mu.Lock()
	defer v.mu.Unlock()
	at := v.history.At() + 1
	for _, z := range changes {
		_, exists := v.znodes[z.Path]
		if exists {
			v.history.Changed(at, z.Path, nil)
		} else if !z.Deleted {
			v.history.Created(at, z.Path)
		}
		parent, name := tiers.SplitPath(z.Path)
		if v.children[parent] == nil {
			v.children[parent] = make(map[string]bool)
		}
		if z.Deleted {
			delete(v.znodes, z.Path)
			delete(v.children[parent], name)
		} else {
			v.znodes[z.Path], v.children[parent][name] = z, true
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

// Progress reports no position, like a custom tier.
func (m moment) Progress() tiers.Progress { return tiers.Progress{} }

func (m moment) History() *feed.History { return &m.v.history }

func (m moment) Read(z *tiers.Change) bool {
	is, ok := m.v.znodes[z.Path]
	if ok {
		*z = is
	}
	return ok
}

func (m moment) Children(path string) iter.Seq[string] { return maps.Keys(m.v.children[path]) }
