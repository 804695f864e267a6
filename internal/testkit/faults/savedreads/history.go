package savedreads

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// rule names a guarantee that history checks.
type rule string

const (
	committedPrefix rule = "a state is a committed prefix"
	honestStaleness rule = "staleness is never understated"
	monotonicReads  rule = "reads are monotonic"
	completeWatch   rule = "a watch reports each change in order"
	waitsForLeader  rule = "a saved state is withheld for five seconds"
	needsQuorum     rule = "writes, strong reads and locks need a quorum"
)

const feedBatch = "feed batch"

// history records what the clients observe of one directory. It is safe for concurrent use.
//
// Monotonic reads are checked within each process. A restarted process may get an older state.
type history struct {
	dir string

	mu           sync.Mutex // guards the following fields, and some of those of clients and watches
	lastName     int
	acknowledged map[string]time.Time // by the name of the created znode
	observations []observation
	watches      []*watch
	refusals     int
	committed    []creation // nil if the final read has failed
	violations   map[rule]error
}

// creation is the write that has created a znode in the directory.
type creation struct {
	name string
	zxid tiers.Zxid
}

// observation is a state of the directory that a member has served.
type observation struct {
	kind    string
	member  int
	at      time.Time
	restart *restart // nil unless the member has had no quorum since it started

	names []string // sorted
	zxid  tiers.Zxid
	fresh time.Time  // the member claims that the state includes all writes before this time
	floor tiers.Zxid // the client had seen this write before its request
}

func (o *observation) String() string {
	return fmt.Sprintf("%s at member %d at %s (zxid %v, staleness %v, saved state: %t)", o.kind,
		o.member, o.at.Format("15:04:05.000"), o.zxid, o.at.Sub(o.fresh), o.restart != nil)
}

// watch is a recursive watch of the directory.
type watch struct {
	client *client
	since  tiers.Zxid // of the read that has set it
	seen   tiers.Zxid // of the newest state that the client had read before the watch's removal
	events []creation
}

// Notify implements tiers.Watcher.
func (w *watch) Notify(e tiers.Event) {
	h := w.client.history
	h.mu.Lock()
	defer h.mu.Unlock()
	if e.Path != h.dir {
		w.events = append(w.events, creation{path.Base(e.Path), e.Zxid})
	}
	w.client.seen = max(w.client.seen, e.Zxid)
}

// failf keeps the first violation of each rule. The caller holds h.mu.
func (h *history) failf(r rule, format string, args ...any) {
	if h.violations == nil {
		h.violations = make(map[rule]error)
	}
	if h.violations[r] == nil {
		h.violations[r] = fmt.Errorf("%q: %s", r, fmt.Sprintf(format, args...))
	}
}

func (h *history) newName() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lastName++
	return fmt.Sprint("w", h.lastName)
}

func (h *history) acknowledge(c *client, name string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.acknowledged == nil {
		h.acknowledged = make(map[string]time.Time)
	}
	h.acknowledged[name] = time.Now()
	if c.restart != nil {
		h.failf(needsQuorum, "member %d acknowledged the write of %s", c.member, name)
	}
}

func (h *history) lastSeen(c *client) tiers.Zxid {
	h.mu.Lock()
	defer h.mu.Unlock()
	return c.seen
}

func (h *history) record(c *client, o observation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	o.member, o.at, o.restart = c.member, time.Now(), c.restart
	c.seen = max(c.seen, o.zxid)
	if o.kind != feedBatch {
		c.lastRead = max(c.lastRead, o.zxid)
	}
	h.observations = append(h.observations, o)
}

func (h *history) recordProbe(c *client, request string, served bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if served {
		h.failf(needsQuorum, "member %d served a %s", c.member, request)
	} else if c.lastRead != 0 {
		h.refusals++
	}
}

// closeWatch records a watch that a read at the given zxid has set, before its removal.
func (h *history) closeWatch(w *watch, since tiers.Zxid) {
	h.mu.Lock()
	defer h.mu.Unlock()
	w.since, w.seen = since, w.client.lastRead
	h.watches = append(h.watches, w)
}

func (h *history) createDir(ctx context.Context, t tiers.Tier) error {
	for _, znode := range []string{path.Dir(h.dir), h.dir} {
		if err := create(ctx, t, znode); err != nil && !errors.Is(err, tiers.ErrNodeExists) {
			return err
		}
	}
	return nil
}

// readCommitted reads the final directory through the leader.
func (h *history) readCommitted(ctx context.Context, t tiers.Tier) error {
	list, err := t.Read(ctx, tiers.Query{Path: h.dir, Want: tiers.WantChildren, Fresh: true})
	if err != nil {
		return err
	}
	committed := make([]creation, 0, len(list.Children))
	for _, name := range list.Children {
		v, err := t.Read(ctx, tiers.Query{Path: path.Join(h.dir, name), Want: tiers.WantStat})
		if err != nil {
			return err
		}
		committed = append(committed, creation{name, v.Stat.Czxid})
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.committed = committed
	return nil
}

func (h *history) count(add func(subject string, n int)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	add(Refusals, h.refusals)
	for i := range h.observations {
		switch o := &h.observations[i]; {
		case o.restart == nil:
		case o.kind == feedBatch:
			add(Batches, 1)
		default:
			add(Reads, 1)
		}
	}
}

// check returns the first violation of each rule. The clients must have stopped.
func (h *history) check() (violations []error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range h.observations {
		h.checkObservation(&h.observations[i])
	}
	for _, w := range h.watches {
		h.checkWatch(w)
	}
	for _, r := range slices.Sorted(maps.Keys(h.violations)) {
		violations = append(violations, h.violations[r])
	}
	return violations
}

func (h *history) checkObservation(o *observation) {
	if o.zxid < o.floor {
		h.failf(monotonicReads, "%v follows a result with zxid %v", o, o.floor)
	}
	for name, at := range h.acknowledged {
		if _, shown := slices.BinarySearch(o.names, name); !shown && at.Before(o.fresh) {
			h.failf(honestStaleness, "%v lacks %s, which was acknowledged %v before", o, name, o.at.Sub(at))
		}
	}
	if r := o.restart; r != nil && o.fresh.After(r.first) {
		h.failf(honestStaleness, "%v, but the member has had no quorum for %v", o, o.at.Sub(r.first))
	}
	if r := o.restart; r != nil && o.at.Sub(r.latest) < withheldFor {
		h.failf(waitsForLeader, "%v, only %v after the start", o, o.at.Sub(r.latest))
	}

	if h.committed == nil {
		return
	}
	if want := h.createdBetween(0, o.zxid); !slices.Equal(o.names, want) {
		h.failf(committedPrefix, "%v = %v, want %v", o, o.names, want)
	}
}

// checkWatch verifies that the events are the commits that follow the watch's read, at least up to
// the last state that the client has read. A member that installs a snapshot reports all its
// changes with one zxid.
func (h *history) checkWatch(w *watch) {
	if h.committed == nil {
		return
	}
	last := w.since
	for events := w.events; len(events) > 0; {
		var names []string
		zxid := events[0].zxid
		for ; len(events) > 0 && events[0].zxid == zxid; events = events[1:] {
			names = append(names, events[0].name)
		}
		slices.Sort(names)
		// The watch's removal can interrupt the last group of events.
		want := h.createdBetween(last, zxid)
		if len(events) == 0 && zxid > w.seen {
			want = slices.DeleteFunc(want, func(name string) bool { return !slices.Contains(names, name) })
		}
		if !slices.Equal(names, want) {
			h.failf(completeWatch, "events at member %d with zxid %v after zxid %v = %v, want %v",
				w.client.member, zxid, last, names, want)
		}
		last = zxid
	}
	if missed := h.createdBetween(last, w.seen); len(missed) > 0 {
		h.failf(completeWatch, "member %d showed zxid %v, but sent no events for %v",
			w.client.member, w.seen, missed)
	}
}

// createdBetween returns the sorted names of the znodes with low < czxid <= high.
func (h *history) createdBetween(low, high tiers.Zxid) (names []string) {
	for _, c := range h.committed {
		if low < c.zxid && c.zxid <= high {
			names = append(names, c.name)
		}
	}
	slices.Sort(names)
	return names
}
