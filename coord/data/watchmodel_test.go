package data_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// watchScenario selects the source of a watch, and the faults that it meets.
type watchScenario struct {
	shallow   bool // the watch is not recursive
	noFeeds   bool // the tier has no change feeds
	eventual  bool // the tier's zxids are not replicated
	failovers bool // reads and feeds fail, and feeds resume at a replica that may lag
	hiding    bool // ACLs hide znodes for a while, so the watch switches between its sources
}

// TestWatchMatchesModel writes random transactions while the consumer of a watch blocks at random
// events. The model is the list of all states of the tree, and watchChecker compares the events
// with it. The seed does not fix the order of goroutines, but the checks hold in every order.
func TestWatchMatchesModel(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]watchScenario{
		"feed":                       {},
		"feed with failovers":        {failovers: true},
		"hidden znodes":              {hiding: true},
		"hidden znodes and failover": {hiding: true, failovers: true},
		"eventual feed":              {eventual: true},
		"reads":                      {noFeeds: true},
		"reads with errors":          {noFeeds: true, failovers: true},
		"not recursive":              {shallow: true, failovers: true},
	} {
		for seed := range uint64(2) {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				faketime.Test(t, func(t *testing.T) { runWatchModel(t, s, seed) })
			})
		}
	}
}

func runWatchModel(t *testing.T, s watchScenario, seed uint64) {
	const rounds, writesPerRound = 6, 40
	m := newModelTier(t, s, seed)
	m.write(func(w *modelWrite) { w.fill(watchedPath) })
	m.catchUp(1 << 30)
	for range 10 { // the replica lacks these writes when the watch begins
		m.write((*modelWrite).addRandomChanges)
	}
	m.failOver()
	c := &watchChecker{t: t, model: m, state: make(modelState), floor: m.latest()}
	ctx, cancel := context.WithCancel(t.Context())
	var consumer sync.WaitGroup
	defer consumer.Wait()
	defer cancel()
	consumer.Go(func() { c.consume(ctx) })

	for round := 0; round < rounds && !t.Failed(); round++ {
		m.setCalm(false)
		for range writesPerRound {
			m.write((*modelWrite).addRandomChanges)
			m.catchUp(m.intN(5) / 2)
			if m.intN(8) == 0 {
				m.failOver()
			}
			if s.hiding && m.intN(30) == 0 {
				m.write((*modelWrite).hideRandomZnode)
			}
			<-time.After([]time.Duration{0, time.Millisecond, feedPause, 10 * feedPause}[m.intN(4)])
		}
		m.write((*modelWrite).showAll)
		m.catchUp(1 << 30)
		m.setCalm(true)
		c.awaitLatest()
	}
	stored := (&tree{exposed: m.Tier, t: t}).subtree(watchedPath)
	for path, z := range m.history[m.latest()].state {
		if m.watches(path) && stored[path] != z.value {
			t.Errorf("Get(%s) = %q after the consumer modified the events, want %q",
				path, stored[path], z.value)
		}
	}
}

const watchedPath = "/a"

// modelZnode is the part of a znode whose changes a watch reports. The zero value is a missing
// znode.
type modelZnode struct {
	value        string
	czxid, mzxid tiers.Zxid
	version      int32
}

type modelState map[string]modelZnode

// modelCommit is the tree after one transaction.
type modelCommit struct {
	ops    []tiers.Op
	at     time.Time
	state  modelState
	hidden map[string]bool
}

// modelWrite builds the next commit. Its operations always succeed.
type modelWrite struct {
	modelCommit
	zxid tiers.Zxid
	intN func(int) int
}

func (w *modelWrite) add(op tiers.Op) {
	op.Version = tiers.AnyVersion
	w.ops = append(w.ops, op)
}

// put creates or updates a znode, and creates its missing ancestors.
func (w *modelWrite) put(path string) {
	z, exists := w.state[path]
	z.value, z.mzxid = fmt.Sprint(w.intN(3)), w.zxid // a write often keeps the value
	op := tiers.Op{Kind: tiers.OpSetData, Path: path, Data: []byte(z.value)}
	if exists {
		z.version++
	} else {
		if parent := tiers.ParentPath(path); parent != "/" && w.state[parent] == (modelZnode{}) {
			w.put(parent)
		}
		op.Kind, op.ACL, z.czxid = tiers.OpCreate, tiers.OpenACL, w.zxid
	}
	w.state[path] = z
	w.add(op)
}

// fill writes more children than one batch of reads or one bucket of a digest holds.
func (w *modelWrite) fill(dir string) {
	for i := range 36 {
		w.put(fmt.Sprint(dir, "/", i))
	}
}

// remove deletes a subtree, if it exists.
func (w *modelWrite) remove(top string) {
	for _, path := range slices.Backward(slices.Sorted(maps.Keys(w.state))) {
		if tiers.AtOrBelow(path, top) {
			delete(w.state, path)
			delete(w.hidden, path)
			w.add(tiers.Op{Kind: tiers.OpDelete, Path: path})
		}
	}
}

// randomPath returns one of few paths below watchedPath, so that znodes are often recreated. The
// name "b-" sorts between "b" and its children.
func (w *modelWrite) randomPath() string {
	path := watchedPath
	for range 1 + w.intN(3) {
		path += []string{"/b", "/b-"}[w.intN(2)]
	}
	return path
}

func (w *modelWrite) addRandomChanges() {
	for range 1 + w.intN(3) {
		switch x, path := w.intN(100), w.randomPath(); {
		case x < 50:
			w.put(path)
		case x < 75:
			w.remove(path)
		case x < 85:
			w.remove(path)
			w.put(path)
		case x < 90:
			w.remove(fmt.Sprint(watchedPath, "/", w.intN(36)))
		case x < 94:
			w.put(watchedPath + "a") // outside the watch
		case x < 97:
			w.put(watchedPath)
		case x < 99:
			w.fill(tiers.ParentPath(path))
		default:
			w.remove(watchedPath)
		}
	}
}

func (w *modelWrite) hideRandomZnode() {
	path := w.randomPath()
	w.put(path)
	w.hidden[path] = true
	w.add(tiers.Op{Kind: tiers.OpSetACL, Path: path,
		ACL: []tiers.ACL{{Perms: tiers.PermAll &^ tiers.PermRead, Who: tiers.Anyone}}})
}

func (w *modelWrite) showAll() {
	for _, path := range slices.Sorted(maps.Keys(w.hidden)) {
		w.add(tiers.Op{Kind: tiers.OpSetACL, Path: path, ACL: tiers.OpenACL})
	}
	clear(w.hidden)
}

// modelTier serves a watch from two trees, and records all states of the first. The second is a
// replica that applies the same transactions later.
type modelTier struct {
	tiers.Tier // the first tree, which serves the reads
	watchScenario
	t       *testing.T
	replica *memtier.Tier

	randomMu sync.Mutex
	random   *rand.Rand // guarded by randomMu
	calm     bool       // there are no delays or faults; guarded by randomMu

	mu      sync.Mutex
	history []modelCommit // by zxid; guarded by mu
	source  tiers.Tier    // serves the next feed; guarded by mu
	feed    tiers.Feed    // the last feed that was opened on either tree; guarded by mu
}

func newModelTier(t *testing.T, s watchScenario, seed uint64) *modelTier {
	first, replica := memtier.New(memtier.Options{}), memtier.New(memtier.Options{})
	t.Cleanup(first.Close)
	t.Cleanup(replica.Close)
	return &modelTier{
		Tier: first, watchScenario: s, t: t, replica: replica, source: first,
		random:  rand.New(rand.NewPCG(seed, 1)),
		history: []modelCommit{{state: modelState{}, hidden: map[string]bool{}}},
	}
}

func (m *modelTier) intN(n int) int {
	m.randomMu.Lock()
	defer m.randomMu.Unlock()
	return m.random.IntN(n)
}

// oneIn reports whether to inject a delay or a fault.
func (m *modelTier) oneIn(n int) bool {
	m.randomMu.Lock()
	defer m.randomMu.Unlock()
	return !m.calm && m.random.IntN(n) == 0
}

func (m *modelTier) setCalm(calm bool) {
	m.randomMu.Lock()
	defer m.randomMu.Unlock()
	m.calm = calm
}

// latest returns the last zxid. Callers other than the writer must hold m.mu.
func (m *modelTier) latest() tiers.Zxid { return tiers.Zxid(len(m.history) - 1) }

// watches reports whether the watch covers path.
func (m *modelTier) watches(path string) bool {
	return tiers.AtOrBelow(path, watchedPath) && (!m.shallow || strings.Count(path, "/") <= 2)
}

// write commits the operations that build adds, if there are any.
func (m *modelTier) write(build func(*modelWrite)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	last := m.history[m.latest()]
	w := modelWrite{zxid: m.latest() + 1, intN: m.intN,
		at: time.Now(), state: maps.Clone(last.state), hidden: maps.Clone(last.hidden)}
	build(&w)
	if len(w.ops) > 0 {
		m.history = append(m.history, w.modelCommit)
		m.apply(m.Tier, w.zxid)
	}
}

// catchUp applies up to n more transactions to the replica.
func (m *modelTier) catchUp(n int) {
	for ; n > 0 && m.replica.Zxid() < m.latest(); n-- {
		m.apply(m.replica, m.replica.Zxid()+1)
	}
}

func (m *modelTier) apply(to tiers.Tier, zxid tiers.Zxid) {
	r, err := tiers.Do(m.t.Context(), to, tiers.Txn{Ops: m.history[zxid].ops})
	if err != nil || r.Zxid != zxid {
		m.t.Fatalf("transaction = zxid %d, %v, want zxid %d", r.Zxid, err, zxid)
	}
}

// failOver ends the open feed, and serves the next one from the other tree.
func (m *modelTier) failOver() {
	if !m.failovers {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.source == m.Tier {
		m.source = m.replica
	} else {
		m.source = m.Tier
	}
	if m.feed != nil {
		m.feed.Close()
	}
}

func (m *modelTier) Contract(path string) tiers.Contract {
	c := m.Tier.Contract(path)
	c.ReplicatedZxids, c.Linearizable = !m.eventual, !m.eventual
	return c
}

func (m *modelTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if m.oneIn(10) {
		<-time.After(feedPause)
	}
	if m.failovers && m.oneIn(50) {
		return tiers.View{}, tiers.ErrUnavailable
	}
	return m.Tier.Read(ctx, q)
}

func (m *modelTier) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	if m.noFeeds {
		return nil, tiers.ErrContract
	}
	if m.oneIn(2) { // the source has lost its history, so it compares checksums
		q.From = nil
	}
	f := &modelFeed{m: m}
	return f, f.open(q)
}

// modelFeed delivers the updates of a real feed in other batches that are equally valid. It splits
// an update, joins it with the next one, or abandons it and resends the whole subtree.
type modelFeed struct {
	tiers.Feed
	m       *modelTier
	batches []*tiers.Batch // the rest of the current update
	ended   bool           // the watch has a reason to close the feed
}

func (f *modelFeed) open(q tiers.FeedQuery) (err error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.Feed, err = tiers.FeedOf(f.m.source, q)
	f.m.feed, f.batches = f.Feed, nil
	return err
}

func (f *modelFeed) Next(ctx context.Context) (*tiers.Batch, error) {
	b, err := f.next(ctx)
	f.ended = err != nil || b.Complete && !b.Whole
	return b, err
}

func (f *modelFeed) next(ctx context.Context) (*tiers.Batch, error) {
	if f.m.oneIn(4) {
		<-time.After(feedPause)
	}
	if f.m.failovers && f.m.oneIn(30) {
		return nil, tiers.ErrUnavailable
	}
	if f.m.failovers && len(f.batches) > 0 && f.m.oneIn(8) {
		<-time.After(20 * feedPause) // some of the delivered znodes are deleted meanwhile
		f.Feed.Close()
		if err := f.open(tiers.FeedQuery{Path: watchedPath}); err != nil {
			return nil, err
		}
	}
	if len(f.batches) == 0 {
		b, err := f.Feed.Next(ctx)
		if err != nil {
			return nil, err
		}
		f.batches = f.split(b)
	}
	b := f.batches[0]
	f.batches = f.batches[1:]
	return b, nil
}

func (f *modelFeed) split(b *tiers.Batch) []*tiers.Batch {
	n := f.m.intN(len(b.Changes) + 1)
	first := &tiers.Batch{Renewed: b.Renewed, RenewAll: b.RenewAll, Changes: b.Changes[:n]}
	last := &tiers.Batch{Changes: b.Changes[n:]}
	if b.Complete && !f.m.oneIn(4) {
		last.Complete, last.At, last.Sum, last.Whole = true, b.At, b.Sum, b.Whole
		last.Fresh, last.Progress = b.Fresh, b.Progress
		f.m.mu.Lock()
		defer f.m.mu.Unlock()
		if next := b.Progress.Zxid + 1; next <= f.m.latest() { // the replica is unaware of its lag
			last.Fresh = f.m.history[next].at
		}
	}
	return []*tiers.Batch{first, last}
}

// Close detects a watch that has misapplied an update. Its checksum then differs, and it recovers
// by reloading the subtree, so the events do not show the bug.
func (f *modelFeed) Close() {
	if !f.ended && !f.m.hiding { // a watch also reloads when it stops reading
		f.m.t.Error("the watch closed a feed that has not failed, want it to apply every update")
	}
	f.Feed.Close()
}

// watchChecker is the consumer of a watch. model.mu guards its fields.
type watchChecker struct {
	t     *testing.T
	model *modelTier

	state    modelState   // the result of all events so far
	group    []data.Event // the events since the last mark
	complete bool
	floor    tiers.Zxid // the last consistent mark, or at first the last write before the watch
	newest   tiers.Zxid // the highest zxid of any event or mark
	fresh    time.Time  // the last argument of OnFresh
}

func (c *watchChecker) consume(ctx context.Context) {
	opts := []data.Option{data.OnFresh(c.checkFresh)}
	if !c.model.shallow {
		opts = append(opts, data.Recursive())
	}
	for e, err := range data.Watch(ctx, &tree{exposed: c.model}, watchedPath, opts...) {
		if err != nil {
			c.t.Errorf("Watch failed: %v", err)
			return
		}
		c.checkEvent(e)
		clear(e.Value) // a consumer may modify the value
		if c.model.oneIn(max(12, 2*len(c.group))) {
			<-time.After(time.Duration(c.model.intN(300)) * time.Millisecond)
		}
	}
}

// existedSince reports whether path was missing, or was readable and equal to z, in any state from
// the given zxid on.
func (c *watchChecker) existedSince(zxid tiers.Zxid, path string, z modelZnode) bool {
	return slices.ContainsFunc(c.model.history[zxid:], func(commit modelCommit) bool {
		return commit.state[path] == z && !commit.hidden[path]
	})
}

func (c *watchChecker) checkEvent(e data.Event) {
	c.model.mu.Lock()
	defer c.model.mu.Unlock()
	if e.Kind == data.Complete {
		if c.complete || !e.Last || e.Path != watchedPath {
			c.t.Errorf("event = %+v, want only one Complete event, which ends the first group", e)
		}
		c.complete = true
	} else {
		c.checkChange(e)
		c.group = append(c.group, e)
	}
	if e.Last && !c.complete || e.Consistent && !e.Last || e.Zxid != 0 && !e.Consistent {
		c.t.Errorf("event = %+v, want a valid mark or none", e)
	}
	if !e.Last {
		return
	}
	s := c.model.watchScenario
	possible := !s.shallow && !s.noFeeds && !s.eventual
	if e.Consistent && !possible || !e.Consistent && possible && !s.hiding {
		c.t.Errorf("mark = %+v, want Consistent = %t", e, possible)
	}
	c.checkParentOrder()
	if e.Consistent {
		c.checkWriteOrder(e.Zxid)
		c.checkConsistentMark(e.Zxid)
	}
	c.group = nil
}

// checkChange checks that an event changes the consumer's state to a later one that existed.
func (c *watchChecker) checkChange(e data.Event) {
	old, z := c.state[e.Path], modelZnode{string(e.Value), e.Stat.Czxid, e.Stat.Mzxid, e.Stat.Version}
	switch since := max(c.floor, old.mzxid); {
	case !c.model.watches(e.Path):
		c.t.Errorf("%v event for %s, want none outside the watch", e.Kind, e.Path)
	case z == old:
		c.t.Errorf("%v event for %s repeats %+v, want a change", e.Kind, e.Path, old)
	case !c.existedSince(since, e.Path, z):
		c.t.Errorf("%v event for %s = %+v, want a readable state from zxid %d on",
			e.Kind, e.Path, z, since)
	}
	c.state[e.Path], c.newest = z, max(c.newest, z.mzxid)
	if e.Kind == data.Deleted {
		delete(c.state, e.Path)
	}
}

// checkParentOrder checks that a group reports new parents before their children, and deletes them
// after their children.
func (c *watchChecker) checkParentOrder() {
	first := make(map[string]int)
	for i, e := range slices.Backward(c.group) {
		first[e.Path] = i
	}
	for path, i := range first {
		parent, ok := first[tiers.ParentPath(path)]
		if kind := c.group[i].Kind; ok && c.group[parent].Kind == kind &&
			(parent < i) != (kind == data.Present) {
			c.t.Errorf("%v event for %s is at %d, and its parent's at %d, want the opposite order",
				kind, path, i, parent)
		}
	}
}

// checkWriteOrder checks that a group follows the order of the writes. A znode may move ahead to
// the first write of a descendant. A deletion may be as late as the last change to the children of
// its nearest remaining ancestor, or as the recreation of that ancestor.
func (c *watchChecker) checkWriteOrder(mark tiers.Zxid) {
	earliest := make(map[string]tiers.Zxid)
	for _, e := range c.group {
		for path := e.Path; e.Kind == data.Present && path != "/"; path = tiers.ParentPath(path) {
			if zxid, ok := earliest[path]; !ok || e.Stat.Mzxid < zxid {
				earliest[path] = e.Stat.Mzxid
			}
		}
	}
	var reached tiers.Zxid
	for _, e := range c.group {
		from, to := earliest[e.Path], e.Stat.Mzxid
		if e.Kind == data.Deleted {
			if c.model.failovers || c.model.hiding { // a reload loses the order of deletions
				continue
			}
			from, to = c.deletionRange(e.Path, mark)
		}
		if to < reached {
			c.t.Errorf("%v event for %s at zxid %d follows a write at %d, want the order of the writes",
				e.Kind, e.Path, to, reached)
		}
		reached = max(reached, from)
	}
}

// deletionRange returns the zxids between which the group may report the deletion of path.
func (c *watchChecker) deletionRange(path string, mark tiers.Zxid) (from, to tiers.Zxid) {
	history, ancestor := c.model.history, path
	for ancestor != "/" && history[mark].state[ancestor] == (modelZnode{}) {
		ancestor = tiers.ParentPath(ancestor)
	}
	for zxid := mark; zxid > c.floor; zxid-- {
		for _, op := range history[zxid].ops {
			if op.Kind == tiers.OpDelete && op.Path == path {
				from = zxid
			}
			near := op.Path == ancestor || tiers.ParentPath(op.Path) == ancestor
			if near && op.Kind != tiers.OpSetData {
				to = max(to, zxid)
			}
			if op.Kind == tiers.OpDelete && op.Path == watchedPath { // no ancestor has remained
				to = mark
			}
		}
	}
	return from, to
}

// differences lists the watched paths in which the consumer's state differs from that at zxid.
func (c *watchChecker) differences(zxid tiers.Zxid) (paths []string) {
	want := c.model.history[zxid].state
	for path, z := range want {
		if c.model.watches(path) && c.state[path] != z {
			paths = append(paths, path)
		}
	}
	for path := range c.state {
		if _, exists := want[path]; !exists {
			paths = append(paths, path)
		}
	}
	return paths
}

func (c *watchChecker) checkConsistentMark(zxid tiers.Zxid) {
	if zxid < max(c.floor, c.newest) {
		c.t.Errorf("zxid of the mark = %d, want at least %d", zxid, max(c.floor, c.newest))
	}
	for _, path := range c.differences(zxid) {
		c.t.Errorf("%s at the mark with zxid %d = %+v, want %+v",
			path, zxid, c.state[path], c.model.history[zxid].state[path])
	}
	c.floor = zxid
}

func (c *watchChecker) checkFresh(asOf time.Time) {
	c.model.mu.Lock()
	defer c.model.mu.Unlock()
	if !c.complete || len(c.group) > 0 {
		c.t.Error("OnFresh was called within a group, want it between groups")
	}
	if !asOf.After(c.fresh) || asOf.After(time.Now()) {
		c.t.Errorf("OnFresh reported %v at %v, want a past time after %v", asOf, time.Now(), c.fresh)
	}
	c.fresh = asOf
	if c.model.hiding { // the watch cannot deliver the writes to hidden znodes
		return
	}
	zxid := c.model.latest()
	for zxid > 0 && !c.model.history[zxid].at.Before(asOf) {
		zxid--
	}
	for _, path := range c.differences(zxid) {
		if !c.existedSince(zxid, path, c.state[path]) {
			c.t.Errorf("%s = %+v when OnFresh confirmed zxid %d, want %+v or a later state",
				path, c.state[path], zxid, c.model.history[zxid].state[path])
		}
	}
}

// awaitLatest waits until the consumer has the latest state, and OnFresh has confirmed that. A
// watch can take a minute to notice that a znode is readable again.
func (c *watchChecker) awaitLatest() {
	began := time.Now()
	polltest.Until(c.t, "the latest state", 100*time.Millisecond, 2*time.Minute, func() bool {
		c.model.mu.Lock()
		defer c.model.mu.Unlock()
		return c.t.Failed() ||
			c.fresh.After(began) && len(c.group) == 0 && len(c.differences(c.model.latest())) == 0
	})
}
