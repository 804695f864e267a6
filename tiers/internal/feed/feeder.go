// Package feed tells readers every change below a path of a tree, in the order of commits, as
// [tiers.Feeder] promises.
//
// A tree notes which paths change in a [History]. That is all it does for its readers: a [Feeder]
// reads the latest states of these paths from it, all at one position, and so never a part of a
// commit. For each path that is read it has a stream, which remembers a sum of each znode. So it
// knows what has really changed, what readers may see of it, and what their copies sum up to. Each
// step of a stream is made once for all who see the same.
//
// A reader that is behind is told the latest states of what has changed since its position, as far
// back as the History goes. Otherwise its digest is compared with an image of the stream.
package feed

import (
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/access"
	"github.com/strata-coord/strata/tiers/internal/paths"
)

const (
	// tickInterval is how often readers hear that nothing has changed.
	tickInterval = 500 * time.Millisecond
	// justTold is for how long a change says that as well: while changes follow each other, nothing
	// comes in between that would hold them up.
	tickSuppression = tickInterval / 4
	// lingers is for how many ticks a stream stays without readers: they may come back.
	idleTicks = 120
	// After a step there is a pause, so that what changes meanwhile is told together: it keeps the
	// costs within bounds for the tree, and for the processor, as each reader has to be woken.
	stepPause, wakePause, maxPause = time.Millisecond, 10 * time.Microsecond, 50 * time.Millisecond
)

var errClosed = fmt.Errorf("feed of changes: %w", tiers.ErrClosed)

// Tree is a tree at one member, as feeds need it.
type Tree interface {
	// View calls f while the tree does not change. f is quick, and does not keep the Moment.
	View(f func(Moment))
}

// Moment is a tree while it does not change.
type Moment interface {
	History() *History
	// Read fills in the znode at z.Path; the rest of z is zero. It may replace the Path by an equal
	// string that the tree keeps anyway. False: there is none, and z is as before.
	Read(z *tiers.Change) bool
	// Children are the names of a znode's children, in no order.
	Children(path string) iter.Seq[string]
}

// Options of a [Feeder].
type Options struct {
	Tree Tree
	// Fresh returns a time before which all that was acknowledged is in the tree; false: it is not
	// known yet.
	Fresh func() (at time.Time, known bool)
	// Order names the order of commits that positions belong to. Trees of the same order are the
	// same at the same position.
	Order func() uint64
}

// Feeder feeds the readers of one tree. Its methods may be called concurrently.
type Feeder struct {
	tree    Tree
	fresh   func() (time.Time, bool)
	order   func() uint64
	classes classTable
	wake    chan struct{} // by the tree's History, while run runs
	ctx     context.Context
	stop    context.CancelFunc
	work    sync.WaitGroup

	mu      sync.Mutex // taken before the tree's lock
	closed  bool
	running bool                 // run runs
	at      uint64               // the position of all streams. Guarded by mu, as all that follows
	end     checkpoint           // likewise, without a sum
	moved   chan struct{}        // closed when at rises; nil: nobody waits for that
	streams map[string]*stream   // by path
	above   paths.Index[*stream] // the same

	found   []tiers.Change // what has changed, while the streams advance
	seen    map[string]struct{}
	changed []*stream
}

// New returns a Feeder. Callers must call Close.
func New(o Options) *Feeder {
	f := &Feeder{
		tree: o.Tree, fresh: o.Fresh, order: o.Order, classes: newClasses(),
		wake: make(chan struct{}, 1), streams: make(map[string]*stream),
		seen: make(map[string]struct{}),
	}
	f.ctx, f.stop = context.WithCancel(context.Background())
	return f
}

// Close ends all feeds with ErrClosed.
func (f *Feeder) Close() {
	f.mu.Lock()
	f.closed = true
	f.endAll(errClosed)
	f.mu.Unlock()
	f.stop()
	f.work.Wait()
}

// End ends all feeds that there are.
func (f *Feeder) End(why error) {
	f.mu.Lock()
	f.endAll(why)
	f.mu.Unlock()
}

// Feed begins a feed; see [tiers.Feeder].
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
		f: f, s: s, viewer: s.addReader(q.Caller), from: q.From, have: q.Have, done: make(chan struct{}),
		dirty: make(map[string]bool), maxHeld: maxHeldZnodes,
	}
	r.stage = r.begin
	return r, nil
}

// open begins a stream. Callers hold mu.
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

// drop ends a stream. Callers hold mu.
func (f *Feeder) drop(s *stream, why error) {
	s.end(why)
	for _, m := range s.znodes {
		f.classes.count(m.class, -1)
	}
	delete(f.streams, s.path)
	f.above.Remove(s.path)
}

func (f *Feeder) endAll(why error) {
	for _, s := range f.streams {
		f.drop(s, why)
	}
}

// position returns the one that readers get. Callers hold mu.
func (f *Feeder) position() tiers.Position {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, f.order()), f.at)
}

// place reads a position. ours: it is one of this order.
func (f *Feeder) parsePosition(p tiers.Position) (at uint64, ours bool) {
	if len(p) != 16 || binary.BigEndian.Uint64(p) != f.order() {
		return 0, false
	}
	return binary.BigEndian.Uint64(p[8:]), true
}

// reached returns nil if the tree has reached a position, or else what is closed when it has moved.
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

// remembers tells whether the tree knows what has changed since.
func (f *Feeder) historyCovers(at uint64) (yes bool) {
	f.tree.View(func(m Moment) { yes = at >= m.History().floor })
	return yes
}

// advance brings all streams to the present position, and tells how many readers have news. also,
// if not nil, is called in the same Moment. Callers hold mu.
func (f *Feeder) advance(also func(Moment)) (readers int) {
	fresh, _ := f.fresh() // first, so that it holds for what is read
	now, known := uint64(0), false
	f.tree.View(func(m Moment) {
		now, known = m.History().at, f.collectChanges(m)
		if also != nil {
			also(m)
		}
	})
	if now > f.at && f.moved != nil {
		close(f.moved)
		f.moved = nil
	}
	f.at = now
	f.end = checkpoint{at: f.position(), fresh: fresh}
	if !known {
		f.endAll(errMissed)
	}
	for i := range f.found {
		c := &f.found[i]
		var is znodeSum
		if !c.Deleted {
			is = znodeSum{c.Sum(), f.classes.intern(c.ACL)}
		}
		up := f.above.Above(c.Path)
		for s, more := up.Next(); more; s, more = up.Next() {
			if s.applyChange(&f.classes, c, is) {
				f.changed = append(f.changed, s)
			}
		}
	}
	for _, s := range f.changed {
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

// few is up to how many changes are compared one by one.
const few = 16

// look collects what has changed in the streams since f.at. It returns false if that is not known.
// Callers hold mu.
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

// has tells whether a path was found already.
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
