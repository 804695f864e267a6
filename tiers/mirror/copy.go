package mirror

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/feed"
)

// Copy is a copy of a znode and all below it. Its methods may be called concurrently.
type Copy struct {
	m     *Mirror
	path  string
	ctx   context.Context
	stop  context.CancelFunc
	ready chan struct{} // closed when there is a state
	tried chan struct{} // closed when the first feed has ended, or there is a state
	begun chan struct{} // closed when the disk was asked for a state
	kept  atomic.Bool   // it stays, used or not
	used  atomic.Bool   // since tidy looked last
	// coalesced: it replaces many small copies, and was not requested itself. Constant.
	coalesced bool

	// doubts is how often in a row the copy was damaged. Owned by run.
	doubts int

	// turn is held by run while it takes a state, and by whoever else reads what run owns. It is
	// taken before all other locks.
	turn sync.Mutex
	// from is where the feed continues, and home whose state the nodes are. Written by run with
	// turn.
	from    tiers.Position
	home    home
	unsaved bool // the disk does not have this state; guarded by turn

	// mu is held while the next state is taken, with its events, and shared by readers. Only run
	// takes states, so it reads what mu guards without it.
	mu sync.RWMutex
	// replicated: zxids are those of the replicated tree. Guarded by mu.
	replicated bool
	whole      bool             // nothing there is hidden from this program; guarded by mu
	nodes      map[string]*node // by path; guarded by mu
	lists      map[string]*list // children, by the path of their parent; guarded by mu
	sum        uint64           // of all nodes, as in tiers.Digest; guarded by mu
	bytes      int64            // about what they take; guarded by mu
	state      uint64           // the number of this state; 0: none yet. Guarded by mu
	kind       kind             // of this state; guarded by mu
	zxid       tiers.Zxid       // everything up to it is in the copy, if replicated; guarded by mu
	// fresh is a time before which all that was acknowledged is in the copy, on the clock that goes
	// on while the machine sleeps. Guarded by mu.
	fresh   time.Time
	changed time.Time // when this state was taken; guarded by mu
	facts   []*fact   // that the copy does not show yet; guarded by mu
	// owners are the sessions of ephemerals, with their number. Guarded by mu.
	owners map[tiers.SessionID]int
	// wanted are the paths that were requested while a coalesced copy loaded. Guarded by mu.
	wanted []string
	// staleRead is nil unless a fallback read awaits confirmation. Guarded by mu.
	staleRead *staleRead

	readers atomic.Int64  // feeds from here
	feeder  *feed.Feeder  // nil: there was no feed yet. Guarded by mu
	history *feed.History // nil with feeder; guarded by mu

	generation uint32 // Mirror.generation of the contents; written by run under mu
}

// stableFeed is how long a feed must have lasted for the reconnect backoff to be reset.
const stableFeed = time.Second

func newCopy(m *Mirror, path string) *Copy {
	c := &Copy{
		m: m, path: path, ready: make(chan struct{}), tried: make(chan struct{}),
		begun: make(chan struct{}), nodes: make(map[string]*node), lists: make(map[string]*list),
		owners: make(map[tiers.SessionID]int),
	}
	c.ctx, c.stop = context.WithCancel(m.ctx)
	return c
}

// Path is the znode at the top of the copy.
func (c *Copy) Path() string { return c.path }

// Wait returns when the copy has a state: it can be read from then on. It returns false if ctx, or
// the copy, has ended before.
func (c *Copy) Wait(ctx context.Context) bool {
	select {
	case <-c.tried:
	case <-c.ctx.Done():
	case <-ctx.Done():
	}
	return c.isReady()
}

// isReady tells whether the copy has a state.
func (c *Copy) isReady() bool {
	select {
	case <-c.ready:
		return true
	default:
		return false
	}
}

// Size is about what the copy takes, in bytes.
func (c *Copy) Size() int64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.bytes
}

// Fresh returns how old the copy is at most; known is false while it has no state.
func (c *Copy) Fresh() (age time.Duration, known bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.m.clock.Now().Sub(c.fresh), c.state > 0
}

var (
	// errDamaged: the copy is not what its source has.
	errDamaged = errors.New("the copy differs from its source")
	// errLarge: the copy would take more than there is room for.
	errLarge = errors.New("there is no room")
)

// run follows the source until the copy ends.
func (c *Copy) run() {
	defer c.release()
	c.remember()
	trying := sync.OnceFunc(func() { close(c.tried) })
	backoff := retry.Backoff{Jitter: c.m.cfg.Pause}
	for c.ctx.Err() == nil {
		begun := time.Now()
		err := c.follow(trying)
		c.recall()
		trying()
		switch {
		case c.ctx.Err() != nil:
			return
		case errors.Is(err, errLarge) && c.coalesced:
			c.m.log.Info("route cannot be cached whole; caching its names separately",
				"route", c.path)
			c.m.refuse(c)
			return
		case errors.Is(err, errLarge):
			c.m.log.Warn("a prefix is too large for a copy: its reads go to a member",
				"path", c.path)
			c.m.refuse(c)
			return
		case errors.Is(err, errDamaged):
			c.m.log.Warn("a copy was damaged, and is replaced", "path", c.path)
			c.turn.Lock()
			c.from = nil
			c.turn.Unlock()
			c.doubts++
		case errors.Is(err, errMoved):
			c.m.log.Warn("the members are another cluster's than before: a copy is replaced",
				"path",
				c.path)
		case c.isReady() && c.m.spansRoutes != nil && c.m.spansRoutes(c.path) &&
			!tiers.AtOrBelow(tiers.OwnPath, c.path):
			c.m.log.Info("evicting a cached subtree that now spans several routes", "path", c.path)
			c.m.refuse(c)
			return
		default:
			c.m.log.Debug("a feed has ended", "path", c.path, "err", err)
		}
		if time.Since(begun) > stableFeed {
			backoff.Reset()
		}
		_ = backoff.Wait(c.ctx) // the loop condition handles cancellation
	}
}

// draft is what a feed has told and the copy has not taken yet.
type draft struct {
	of      tiers.Digest     // what the source was told of the copy
	all     bool             // all that is not in nodes is deleted
	parts   map[uint32]bool  // the same for parts of the digest
	nodes   map[string]*node // nil: deleted
	newFeed bool             // no state of this feed was taken yet
	home    home             // whose state it is; known with the first batch of a new feed
	doubted time.Time        // when it first may have been older than what was shown; zero: never
	bytes   int64            // that the nodes take
}

func (d *draft) add(b *tiers.Batch) {
	if b.RenewAll {
		d.all = true
		clear(d.nodes)
	}
	if len(b.Renewed) > 0 {
		if d.parts == nil {
			d.parts = make(map[uint32]bool)
		}
		for _, p := range b.Renewed {
			d.parts[p] = true
		}
		maps.DeleteFunc(d.nodes, func(path string, _ *node) bool {
			return d.parts[d.of.Part(path)]
		})
	}
	for i := range b.Changes {
		if x := &b.Changes[i]; x.Deleted {
			d.nodes[x.Path] = nil
		} else {
			n := newNode(x)
			d.nodes[x.Path] = n
			d.bytes += n.size()
		}
	}
}

// follow reads one feed until it ends, and returns why.
func (c *Copy) follow(tried func()) error {
	q := tiers.FeedQuery{Path: c.path, Caller: c.m.cfg.Caller, From: c.from}
	if c.kind == foreign {
		q.From = nil
	} else if c.doubts < 2 {
		q.Have = c.digest()
	}
	f, err := c.m.cfg.Source.Feed(q)
	if err != nil {
		return err
	}
	defer f.Close()
	d := &draft{of: q.Have, all: len(q.Have) == 0, nodes: make(map[string]*node), newFeed: true}
	for {
		b, err := f.Next(c.ctx)
		if err != nil {
			return err
		}
		if d.newFeed { // the source is known by now
			if d.home, err = c.belong(); err != nil {
				return err
			}
		}
		if d.add(b); d.bytes > c.room() {
			return errLarge
		}
		if !b.Complete {
			continue
		}
		switch took, err := c.take(d, b); {
		case err != nil:
			return err
		case took:
			tried()
			c.doubts = 0
			d = &draft{of: q.Have, nodes: make(map[string]*node)}
		}
	}
}

// room is how many bytes a draft may take.
func (c *Copy) room() int64 {
	if c.m.cfg.Room == 0 || c.kept.Load() {
		return math.MaxInt64
	}
	if c.coalesced && c.state == 0 {
		return c.m.cfg.Room / coalescedShare
	}
	return c.m.cfg.Room
}

// digest sums up the copy, for a source.
func (c *Copy) digest() tiers.Digest {
	if len(c.nodes) == 0 {
		return nil
	}
	d := tiers.NewDigest(len(c.nodes))
	for _, n := range c.nodes {
		d.Add(&n.Change)
	}
	return d
}

// steps are the differences between the copy and the draft, by path.
func (c *Copy) steps(d *draft) (steps []step) {
	for path, now := range d.nodes {
		old := c.nodes[path]
		if old == nil && now == nil || old != nil && now != nil && old.sum == now.sum &&
			c.kind != foreign {
			continue
		}
		steps = append(steps, step{old, now})
	}
	if d.all || len(d.parts) > 0 {
		for path, old := range c.nodes {
			if _, told := d.nodes[path]; !told && (d.all || d.parts[d.of.Part(path)]) {
				steps = append(steps, step{old, nil})
			}
		}
	}
	slices.SortFunc(steps, func(a, b step) int { return a.compare(&b) })
	return steps
}

// take makes the draft the state of the copy. It returns false if it may be older than the present
// one: then the feed has to go on. Error: errDamaged.
func (c *Copy) take(d *draft, b *tiers.Batch) (bool, error) {
	steps, sum := c.steps(d), c.sum
	last := tiers.Zxid(0)
	for i := range steps {
		if old := steps[i].old; old != nil {
			sum -= old.sum
		}
		if now := steps[i].now; now != nil {
			sum += now.sum
			last = max(last, newest(&now.Stat))
		}
	}
	if sum != b.Sum {
		return false, errDamaged
	}
	older := d.newFeed && c.state > 0 && c.isAhead(c.path, steps, b.Fresh)
	if older && c.waits(d) {
		return false, nil
	}
	if !b.Whole {
		c.endFeeds()
	}
	c.turn.Lock()
	defer c.turn.Unlock()
	c.m.firing.Lock()
	own, before := c.share(steps)
	if before != nil {
		if own = c.since(before, steps); before.isAhead(c.path, own, b.Fresh) && c.waits(d) {
			c.m.firing.Unlock()
			return false, nil
		}
	}
	c.unsaved = c.unsaved || len(steps) > 0 || c.from == nil || d.newFeed && d.home != c.home ||
		b.Whole != c.whole
	if c.from = b.At; d.newFeed {
		c.home = d.home
	}
	if d.newFeed || c.unsaved {
		c.m.saver.tell()
	}
	c.mu.Lock()
	anew := c.kind == foreign
	if older {
		c.fresh = time.Time{} // it is as old as the source says
	}
	c.become(steps, sum, last, b.Fresh)
	c.whole = b.Whole
	for _, e := range c.events(own, anew) {
		c.m.hub.Fire(e.Event)
	}
	c.resolveStaleRead(len(steps) > 0)
	tell := c.settle(false)
	c.mu.Unlock()
	c.m.firing.Unlock()
	for _, f := range tell {
		f()
	}
	return true, nil
}

// isAhead tells whether a state that has what was acknowledged before fresh may be older than that
// of the copy, at and below path. The steps lead there. Callers are run, or hold firing.
func (c *Copy) isAhead(path string, steps []step, fresh time.Time) bool {
	return c.kind != foreign && !fresh.After(c.changed) && !leadOn(steps) &&
		(len(steps) > 0 || c.nodes[path] == nil) // that there is nothing may be so again and again
}

// waits tells whether a feed has to go on whose state may be older than what was shown. Where a
// part of the members can go on alone, it has to for readPatience at most: they may never learn the
// rest.
func (c *Copy) waits(d *draft) bool {
	if d.doubted.IsZero() {
		d.doubted = time.Now()
	}
	return c.replicated || time.Since(d.doubted) < readPatience
}

// become makes the next state of the copy. Callers hold mu.
func (c *Copy) become(steps []step, sum uint64, last tiers.Zxid, fresh time.Time) {
	first := c.state == 0
	if first {
		close(c.ready)
		c.wanted = nil
	}
	if first || len(steps) > 0 {
		c.state++
		c.changed = time.Now()
	}
	for i := range steps {
		c.set(&steps[i])
	}
	c.sum, c.kind = sum, live
	if first && len(steps) > 0 { // what the disk had may have been ahead of this source
		c.zxid, c.fresh = 0, time.Time{}
		for _, n := range c.nodes {
			last = max(last, newest(&n.Stat))
		}
	}
	if c.replicated {
		c.zxid = max(c.zxid, last, c.m.shown.by(fresh))
	}
	if fresh = fresh.Add(c.m.clock.Slept()); fresh.After(c.fresh) {
		c.fresh = fresh
	}
	if c.history != nil && len(steps) > 0 {
		c.history.Commit(c.state)
	}
}

// own counts an ephemeral in (1) or out (-1). Callers hold mu.
func (c *Copy) own(n *node, by int) {
	if id := n.Stat.EphemeralOwner; id != 0 {
		if c.owners[id] += by; c.owners[id] == 0 {
			delete(c.owners, id)
		}
	}
}

// set takes one step. Callers hold mu.
func (c *Copy) set(s *step) {
	path := s.path()
	c.record(s)
	if s.old != nil {
		c.bytes -= s.old.size()
		c.own(s.old, -1)
		delete(c.nodes, path)
	}
	if s.now != nil {
		c.bytes += s.now.size()
		c.own(s.now, 1)
		c.nodes[path] = s.now
	}
	if path == c.path || (s.old == nil) == (s.now == nil) {
		return
	}
	parent, name := tiers.SplitPath(path)
	l := c.lists[parent]
	if l == nil {
		l = new(list)
		c.lists[parent] = l
	}
	if l.note(name, s.now != nil); l.count == 0 {
		delete(c.lists, parent)
	}
}
