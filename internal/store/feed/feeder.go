// Package feed implements [tiers.Feeder]: it streams the changes to a subtree to its readers in
// commit order.
//
// A tree only records which paths change, in a [History]. A [Feeder] reads the latest states of
// those paths, all at the same position, so readers never see a partial commit. For each subscribed
// path, the Feeder maintains a stream with a checksum of every znode below it. The stream
// determines what has actually changed, what each reader may see, and the checksum that a reader's
// cache should have. Readers with the same visibility share the same batches.
//
// A reader that is behind receives the latest state of each path that changed since its position.
// If the History does not reach back that far, the Feeder compares the reader's digest with an
// image of the stream to find the differences.
package feed

import (
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/internal/store/paths"
	"github.com/strata-coord/strata/tiers"
)

const (
	// tickInterval is how often idle readers receive an empty batch that confirms their position.
	tickInterval = 500 * time.Millisecond
	// tickSuppression is how long after a change the periodic empty batch is skipped, so that it
	// does not delay a burst of changes.
	tickSuppression = tickInterval / 4
	// idleTicks is how long, in units of tickInterval, the Feeder keeps tracking a subtree without
	// readers, in case they reconnect.
	idleTicks = 120
	// After publishing changes, the Feeder pauses for stepPause plus wakePause per woken reader, up
	// to maxPause. Changes during the pause are coalesced, which bounds the load on the tree and
	// the CPU.
	stepPause, wakePause, maxPause = time.Millisecond, 10 * time.Microsecond, 50 * time.Millisecond
)

var errClosed = fmt.Errorf("change feed: %w", tiers.ErrClosed)

// Tree is the interface through which a Feeder reads a member's tree.
type Tree interface {
	// View calls f with a consistent view of the tree. f must return quickly and must not retain
	// the Moment.
	View(f func(Moment))
}

// Moment is a consistent view of a tree that is valid only during a call to Tree.View.
type Moment interface {
	History() *History
	// Progress returns the position that a read of this view would report.
	Progress() tiers.Progress
	// Read fills in z, of which only Path is set, from the znode at that path. It may replace Path
	// with the tree's own copy of the string. If the znode does not exist, Read returns false and
	// leaves z unchanged.
	Read(z *tiers.Change) bool
	// Children iterates over the names of a znode's children in no particular order.
	Children(path string) iter.Seq[string]
}

// Options configures a [Feeder].
type Options struct {
	Tree Tree
	// Fresh returns a time such that the tree contains every write acknowledged before it. known is
	// false if there is no such time yet.
	Fresh func() (at time.Time, known bool)
	// Saved, if not nil, supplies that time for a member that serves its saved state.
	Saved sideband.SavedStateSource
	// Order identifies the commit history, so that a reader cannot resume with a position from an
	// unrelated tree. Two trees with the same Order have the same state at the same position.
	Order func() uint64
	// Corrects is set if the tree may replace a znode's data without changing its Stat. Readers
	// then receive every znode that the History lists, even if its checksum is unchanged.
	Corrects bool
	// Refresh is set if the tree is itself a cache. The Feeder calls it when a reader requests a
	// progress report, and sends the report after the next History.Commit. It must not block.
	Refresh func()
}

// Feeder streams the changes to a tree of znodes to readers that subscribe to subtrees. It is safe
// for concurrent use.
type Feeder struct {
	tree    Tree
	fresh   func() (time.Time, bool)
	saved   sideband.SavedStateSource // may be nil
	order   func() uint64
	resend  bool   // Options.Corrects
	refresh func() // causes a step
	classes classTable
	wake    notify.Signal // signaled by the tree's History while run is active
	ctx     context.Context
	stop    context.CancelFunc
	work    sync.WaitGroup

	requests progressRequests

	mu      sync.Mutex // acquired before the tree's lock
	closed  bool
	running bool                 // the run goroutine is active
	at      uint64               // position of all streams; mu guards all following fields
	end     checkpoint           // checkpoint at that position, without a checksum
	moved   chan struct{}        // closed when at advances; nil if nothing waits
	streams map[string]*stream   // by subscribed path
	above   paths.Index[*stream] // the same streams, for lookups by ancestor

	found   []tiers.Change // buffer for the changes found by advance
	seen    map[string]struct{}
	changed []*stream
}

// New returns a Feeder that serves change feeds for a tree of znodes. The caller must call Close.
func New(o Options) *Feeder {
	f := &Feeder{
		tree: o.Tree, fresh: o.Fresh, saved: o.Saved, order: o.Order, classes: newClasses(),
		wake: make(chan struct{}, 1), streams: make(map[string]*stream),
		seen: make(map[string]struct{}), resend: o.Corrects, refresh: o.Refresh,
	}
	if f.refresh == nil {
		f.refresh = f.wake.Set
	}
	f.ctx, f.stop = context.WithCancel(context.Background())
	return f
}

// Close terminates all feeds with ErrClosed and waits for the Feeder's goroutines.
func (f *Feeder) Close() {
	f.mu.Lock()
	f.closed = true
	f.endAll(errClosed)
	f.mu.Unlock()
	f.stop()
	f.work.Wait()
}

// End terminates all open change feeds with the given error. New feeds can still be opened.
func (f *Feeder) End(cause error) {
	f.mu.Lock()
	f.endAll(cause)
	f.mu.Unlock()
}

// Feed opens a change feed; see [tiers.Feeder].
func (f *Feeder) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	path := q.Path
	if path == "" {
		path = "/"
	}
	if !tiers.ValidPath(path) || !q.Have.Valid() {
		return nil, &tiers.OpError{Op: "feed", Path: q.Path, Err: tiers.ErrBadArguments}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return nil, &tiers.OpError{Op: "feed", Path: q.Path, Err: tiers.ErrClosed}
	}
	s := f.streams[path]
	if s == nil {
		s = f.open(path)
	}
	r := &reader{
		f: f, s: s, viewer: s.addReader(q.Caller), from: q.From, have: q.Have,
		interrupt: notify.NewSignal(),
		dirty:     make(map[string]bool), maxHeld: maxHeldZnodes,
	}
	r.stage = r.begin
	return r, nil
}

// open starts tracking the subtree at path, and loads the checksums of its znodes in the
// background. The caller must hold f.mu.
func (f *Feeder) open(path string) *stream {
	f.tree.View(func(m Moment) {
		h := m.History()
		if len(f.streams) == 0 {
			f.at = h.at
		}
		h.wake = f.wake
	})
	if !f.running {
		f.running = true
		f.work.Go(f.run)
	}
	s := newStream(path)
	f.streams[path] = s
	f.above.Set(path, s)
	f.work.Go(func() { f.build(s) })
	return s
}

// drop stops tracking a subtree and fails its readers with the given error. The caller must hold
// f.mu.
func (f *Feeder) drop(s *stream, cause error) {
	s.end(cause)
	for _, m := range s.znodes {
		f.classes.count(m.class, -1)
	}
	delete(f.streams, s.path)
	f.above.Remove(s.path)
}

func (f *Feeder) endAll(cause error) {
	for _, s := range f.streams {
		f.drop(s, cause)
	}
}

// position encodes the Feeder's current point in the commit order as a token from which a reader
// can resume. The caller must hold f.mu.
func (f *Feeder) position() tiers.Position {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, f.order()), f.at)
}

// parsePosition decodes the token from which a reader wants to resume. The boolean is false if the
// token is malformed or belongs to a different commit history.
func (f *Feeder) parsePosition(p tiers.Position) (at uint64, ours bool) {
	if len(p) != 16 || binary.BigEndian.Uint64(p) != f.order() {
		return 0, false
	}
	return binary.BigEndian.Uint64(p[8:]), true
}

// reached returns nil if the tree has applied all commits up to the given position. Otherwise it
// returns a channel that is closed when the tree next advances.
func (f *Feeder) reached(at uint64) (moved <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.at < at {
		f.advance(nil)
	}
	if f.at >= at {
		return nil
	}
	if f.moved == nil {
		f.moved = make(chan struct{})
	}
	return f.moved
}

// historyCovers reports whether the tree's bounded change log still holds every change after the
// given position.
func (f *Feeder) historyCovers(at uint64) (yes bool) {
	f.tree.View(func(m Moment) { yes = at >= m.History().floor })
	return yes
}

// freshFor returns the result of Options.Fresh, or else the time of the saved state if the reader
// with this context may see that state.
func (f *Feeder) freshFor(ctx context.Context) (at time.Time, known bool) {
	if at, known = f.fresh(); known {
		return at, true
	}
	at, phase := sideband.SavedStateOf(ctx, f.saved)
	return at, phase == sideband.SavedServed
}

// advance reads the tree's latest changes into every subscribed subtree's stream, and returns the
// number of readers that have new changes. It calls the optional callback with the same view of the
// tree. The caller must hold f.mu.
func (f *Feeder) advance(also func(Moment)) (readers int) {
	fresh, _ := f.freshFor(f.ctx) // before the data, so that the data is at least this fresh
	now, known := uint64(0), false
	var progress tiers.Progress
	f.tree.View(func(m Moment) {
		now, known, progress = m.History().at, f.collectChanges(m), m.Progress()
		if also != nil {
			also(m)
		}
	})

	if now > f.at && f.moved != nil {
		close(f.moved)
		f.moved = nil
	}
	f.at = now
	f.end = checkpoint{at: f.position(), fresh: fresh, progress: progress}
	if !known {
		f.endAll(errMissed)
	}

	// Publish only after applying all changes, so that no reader sees part of a commit.
	for i := range f.found {
		c := &f.found[i]
		var is znodeSum
		if !c.Deleted {
			is = znodeSum{c.Sum(), f.classes.intern(c.ACL)}
		}
		up := f.above.Above(c.Path)
		for s, more := up.Next(); more; s, more = up.Next() {
			if s.applyChange(&f.classes, c, is, f.resend && !c.Deleted) {
				f.changed = append(f.changed, s)
			}
		}
	}
	for _, s := range f.changed {
		s.changedAt = progress
		s.publish(f.at, f.end)
		readers += s.readers
	}

	clear(f.found)
	clear(f.changed)
	f.found, f.changed = f.found[:0], f.changed[:0]
	if cap(f.found) > maxSyncZnodes {
		f.found, f.seen = nil, make(map[string]struct{})
	}
	return readers
}

// few is the number of changes up to which duplicates are found by a linear search instead of a
// map.
const few = 16

// collectChanges reads the subscribed paths that have changed since f.at into f.found. It returns
// false if the History no longer reaches back that far. The caller must hold f.mu.
func (f *Feeder) collectChanges(m Moment) (known bool) {
	known = m.History().since(f.at, func(path string, _ *access.List) {
		if _, read := f.above.Nearest(path); read && !f.has(path) {
			f.found = append(f.found, tiers.Change{Path: path})
		}
	})
	for i := range f.found {
		f.found[i].Deleted = !m.Read(&f.found[i])
	}
	clear(f.seen)
	return known
}

// has reports whether a change to path has already been collected in f.found.
func (f *Feeder) has(path string) bool {
	if len(f.found) < few {
		return slices.ContainsFunc(f.found, func(c tiers.Change) bool { return c.Path == path })
	}
	if len(f.seen) == 0 {
		for i := range f.found {
			f.seen[f.found[i].Path] = struct{}{}
		}
	}
	_, has := f.seen[path]
	f.seen[path] = struct{}{}
	return has
}
