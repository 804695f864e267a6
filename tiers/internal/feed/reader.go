package feed

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/access"
)

const (
	// settleAtOnce is how many znodes are read at one position. If more have changed, they are read
	// before, and then those that have changed meanwhile.
	maxSyncZnodes = 1024
	// heldAtOnce is how many are held like that. If more have changed, they are told before. The
	// limit is then four times as high: so it comes to an end, however slow the reader is.
	maxHeldZnodes = 1 << 15
	// reachWithin is how long a member that is behind its reader has to catch up.
	catchUpTimeout = 10 * time.Second
)

var (
	errMissed = fmt.Errorf("%w: the tree does not remember all that this reader of changes has "+
		"missed: a new feed finds out", tiers.ErrUnavailable)
	errBehind = fmt.Errorf("%w: this member is behind what the reader of changes has: ask another "+
		"one", tiers.ErrUnavailable)
)

// reader is a [tiers.Feed]. First it is given what it lacks, in pieces while the tree goes on, and
// then what has changed since, up to one position. From there it follows the steps of its stream.
type reader struct {
	f      *Feeder
	s      *stream
	viewer *viewer
	from   tiers.Position
	have   tiers.Digest

	closing sync.Once
	done    chan struct{} // closed by Close

	// What follows belongs to the goroutine that calls Next.

	stage func(context.Context) error // fills ready, or prepares the next stage
	ready []*tiers.Batch
	at    uint64 // all changes up to there are in ready, or told, or in dirty
	next  uint64 // the step that follows

	renew    []uint32 // parts of the reader's digest that are to be renewed
	renewAll bool     // all of them are
	image    *image   // all of it is still to be told, from that piece on; nil: nothing
	chunk    int
	stale    []stalePath     // are still to be told
	dirty    map[string]bool // have changed since; see lack
	held     []tiers.Change  // what was read of those before, and has not changed since
	maxHeld  int             // see heldAtOnce
	missed   bool            // something that the tree does not remember: this is the end
}

// lack is a path that a reader may have another state of. seen: it may have one at all.
type stalePath struct {
	path    string
	mayHave bool
}

// Next waits for the next batch; see [tiers.Feed].
func (r *reader) Next(ctx context.Context) (*tiers.Batch, error) {
	for {
		select { // alone, as that costs far less than with others
		case <-r.done:
			return nil, errClosed
		default:
		}
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if r.missed {
			return nil, errMissed
		}
		if len(r.ready) > 0 {
			b := r.ready[0]
			r.ready = r.ready[1:] // which others may share
			return b, nil
		}
		if err := r.stage(ctx); err != nil {
			return nil, err
		}
	}
}

// Close ends the feed.
func (r *reader) Close() {
	r.closing.Do(func() {
		close(r.done)
		r.f.mu.Lock()
		r.s.removeReader(r.viewer)
		r.f.mu.Unlock()
	})
}

// wait waits for c, for that long at most; 0: for ever. Errors: ErrClosed, ctx's.
func (r *reader) wait(ctx context.Context, c <-chan struct{}, limit time.Duration) error {
	var late <-chan time.Time
	if limit > 0 {
		timer := time.NewTimer(limit)
		defer timer.Stop()
		late = timer.C
	}
	select {
	case <-c:
		return nil
	case <-late:
		return nil
	case <-r.done:
		return errClosed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// begin finds out what the reader lacks.
func (r *reader) begin(ctx context.Context) error {
	if err := r.wait(ctx, r.s.ready, 0); err != nil {
		return err
	}
	if err := r.s.endErr(); err != nil {
		return err
	}
	if _, known := r.f.fresh(); !known { // this member has only just started
		return r.wait(ctx, nil, tickInterval/10)
	}
	if at, ours := r.f.parsePosition(r.from); ours {
		if err := r.awaitPosition(ctx, at); err != nil {
			return err
		}
		if r.f.historyCovers(at) {
			r.at, r.stage = at, r.synchronize
			return nil
		}
	}
	r.compare()
	return nil
}

// reach waits until the tree is at that position.
func (r *reader) awaitPosition(ctx context.Context, at uint64) error {
	for end := time.Now().Add(catchUpTimeout); ; {
		moved := r.f.reached(at)
		if moved == nil {
			return nil
		}
		left := time.Until(end)
		if left <= 0 {
			return errBehind
		}
		if err := r.wait(ctx, moved, left); err != nil {
			return err
		}
	}
}

// compare prepares what the reader lacks by its digest.
func (r *reader) compare() {
	im := r.f.imageOf(r.s)
	r.at = im.at
	if r.renewAll = len(r.have) == 0; !r.renewAll {
		r.renew, r.stale, r.renewAll = im.differing(r.have, r.viewer.caller)
	}
	r.have = nil
	if r.renewAll {
		r.renew, r.image = nil, im
	}
	r.stage = r.fill
	if r.renewAll && len(im.znodes) <= maxSyncZnodes {
		r.image, r.stale = nil, im.paths(0, len(im.znodes))
	}
	if len(r.stale) <= maxSyncZnodes && r.image == nil { // in one go
		for _, x := range r.stale {
			r.dirty[x.path] = x.mayHave
		}
		r.stale, r.stage = nil, r.synchronize
	}
}

// fill tells a piece of what the reader lacks, as it is now.
func (r *reader) fill(context.Context) error {
	if r.renewAll || len(r.renew) > 0 {
		r.ready = []*tiers.Batch{{Renewed: r.renew, RenewAll: r.renewAll}}
		r.renew, r.renewAll = nil, false
		return nil
	}
	if im := r.image; im != nil {
		if r.chunk*chunkZnodes >= len(im.znodes) {
			r.image = nil
			return nil
		}
		n := r.chunk
		r.chunk++
		if bs := im.shared[n].Load(); bs != nil {
			r.ready = *bs
			r.scanHistory()
			return nil
		}
		changes, public := r.read(im.paths(n*chunkZnodes, (n+1)*chunkZnodes))
		if len(changes) > 0 {
			r.ready = splitBatches(changes, nil)
		}
		if public && im.public {
			im.cacheChunk(n, r.ready)
		}
		return nil
	}
	if len(r.stale) == 0 {
		r.stage = r.synchronize
		return nil
	}
	n := min(chunkZnodes, len(r.stale))
	if changes, _ := r.read(r.stale[:n]); len(changes) > 0 {
		r.ready = splitBatches(changes, nil)
	}
	r.stale = r.stale[n:]
	return nil
}

// read returns what the reader sees of some paths, and notes what else has changed. public: others
// see the same.
func (r *reader) read(paths []stalePath) (changes []tiers.Change, public bool) {
	found := make([]tiers.Change, len(paths))
	r.f.tree.View(func(m Moment) {
		r.scan(m.History())
		for i, x := range paths {
			found[i].Path = x.path
			found[i].Deleted = !m.Read(&found[i])
		}
	})
	return r.filterVisible(found, func(i int) bool { return paths[i].mayHave })
}

// seen leaves out what the reader neither sees nor may have seen: see lack.
func (r *reader) filterVisible(found []tiers.Change, had func(int) bool) (cs []tiers.Change, public bool) {
	cs, public = found[:0], true
	for i, c := range found {
		if !c.Deleted {
			class := r.f.classes.of(c.ACL)
			public = public && class.public
			if s := class.visibility(r.viewer.caller); s != hidden {
				cs = append(cs, class.redact(c, s))
				continue
			}
		}
		if had(i) {
			cs = append(cs, tiers.Change{Path: c.Path, Deleted: true})
		}
	}
	return cs, public
}

// note looks for what has changed since r.at.
func (r *reader) scanHistory() { r.f.tree.View(func(m Moment) { r.scan(m.History()) }) }

// scan is note in a Moment.
func (r *reader) scan(h *History) {
	r.missed = !h.since(r.at, func(path string, was *access.List) {
		if tiers.AtOrBelow(path, r.s.path) {
			r.dirty[path] = r.dirty[path] || was == nil || was.Allows(tiers.PermRead, r.viewer.caller)
		}
	})
	r.at = h.at
}

// settle tells all that has changed since r.at, and what is in r.dirty, at one position.
func (r *reader) synchronize(context.Context) error {
	f, s := r.f, r.s
	f.mu.Lock()
	defer f.mu.Unlock()
	var found []tiers.Change
	f.advance(func(m Moment) {
		if r.scan(m.History()); r.missed || len(r.dirty) > maxSyncZnodes {
			return
		}
		found = make([]tiers.Change, 0, len(r.dirty))
		for path := range r.dirty {
			c := tiers.Change{Path: path}
			c.Deleted = !m.Read(&c)
			found = append(found, c)
		}
	})
	if err := s.endErr(); err != nil || r.missed {
		return err
	}
	if len(r.dirty) > maxSyncZnodes {
		r.stage = r.readAhead
		return nil
	}
	r.dropOutdated()
	had := func(i int) bool { return !r.renewAll && r.dirty[found[i].Path] }
	changes, _ := r.filterVisible(found, had)
	end := f.end
	end.sum, end.whole = s.sum-r.viewer.hidden.sum, r.viewer.hidden.znodes == 0
	r.ready = splitBatches(append(r.held, changes...), &end)
	r.ready[0].Renewed, r.ready[0].RenewAll = r.renew, r.renewAll
	r.renew, r.renewAll, r.held, r.maxHeld = nil, false, nil, maxHeldZnodes
	r.dirty = make(map[string]bool)
	r.next, r.stage = s.latest(), r.follow
	return nil
}

// hold reads what is in r.dirty, so that little is left to settle.
func (r *reader) readAhead(context.Context) error {
	r.dropOutdated()
	lacks := make([]stalePath, 0, len(r.dirty))
	for path, seen := range r.dirty {
		lacks = append(lacks, stalePath{path, seen})
	}
	r.dirty = make(map[string]bool)
	if len(r.held)+len(lacks) > r.maxHeld {
		r.stale, r.stage = lacks, r.fill
		r.maxHeld *= 4
		return nil
	}
	for ; len(lacks) > 0 && !r.missed; lacks = lacks[min(chunkZnodes, len(lacks)):] {
		changes, _ := r.read(lacks[:min(chunkZnodes, len(lacks))])
		r.held = append(r.held, changes...)
	}
	r.stage = r.synchronize
	return nil
}

// outdate drops what is held of paths that have changed again.
func (r *reader) dropOutdated() {
	r.held = slices.DeleteFunc(r.held, func(c tiers.Change) bool {
		_, again := r.dirty[c.Path]
		if again {
			r.dirty[c.Path] = true // the reader may have what it replaced, or removed
		}
		return again
	})
}

// follow tells the next step of the stream.
func (r *reader) follow(ctx context.Context) error {
	st, lost, more, err := r.s.after(r.next)
	switch {
	case err != nil:
		return err
	case lost:
		r.stage = r.synchronize
		return nil
	case st == nil:
		return r.wait(ctx, more, 0)
	}
	r.next++
	r.at, r.ready = st.at, st.batches(r.viewer)
	return nil
}
