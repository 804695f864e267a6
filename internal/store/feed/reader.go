package feed

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/tiers"
)

const (
	// maxSyncZnodes is the number of znodes that synchronize reads under one lock. If more have
	// changed, they are read ahead in chunks, and only those that change again are read under the
	// lock.
	maxSyncZnodes = 1024
	// maxHeldZnodes is the initial limit on changed znodes that are buffered while a client catches
	// up. Beyond it, they are sent early in batches not marked Complete, and the limit is
	// quadrupled, so that even a slow client eventually catches up.
	maxHeldZnodes = 1 << 15
	// catchUpTimeout is how long a feed waits for this member to reach the reader's position if the
	// member is behind.
	catchUpTimeout = 10 * time.Second
)

var (
	errMissed = fmt.Errorf("%w: the change feed fell too far behind the member's history; open a new feed to resynchronize", tiers.ErrUnavailable)
	errBehind = fmt.Errorf("%w: this member is behind the change feed's position; use another member", tiers.ErrUnavailable)
)

// reader implements [tiers.Feed] for one client. It first sends the znodes that the client is
// missing, in chunks and without blocking the tree. It then sends the changes made in the meantime,
// which makes the client's cache consistent, and from there sends new changes as they are
// published.
type reader struct {
	f      *Feeder
	s      *stream
	viewer *viewer
	from   tiers.Position
	have   tiers.Digest

	closed    atomic.Bool
	reportDue atomic.Bool   // a requested progress report has yet to be sent
	interrupt notify.Signal // signaled after closed or reportDue is set

	// The following fields are used only by the goroutine that calls Next.

	stage func(context.Context) error // fills ready or selects the next stage
	ready []*tiers.Batch
	at    uint64 // all changes up to here were sent or are in ready or dirty
	next  uint64 // number of the next step of the stream

	renew    []uint32 // digest parts that the client must replace
	renewAll bool     // the client must replace its whole cache
	image    *image   // image to send, starting at chunk; nil if none
	chunk    int
	stale    []stalePath     // paths that remain to be sent
	dirty    map[string]bool // paths that changed during catch-up; true if the client may have them
	held     []tiers.Change  // changes that were read ahead and are still current
	maxHeld  int             // current limit on held; see maxHeldZnodes
	missed   bool            // the History lost needed changes, so the feed must fail
}

// stalePath is a path whose state in the client's cache may be outdated. mayHave is true if the
// client may have the znode cached, and so must be notified if it is deleted or hidden.
type stalePath struct {
	path    string
	mayHave bool
}

// Next waits for the next batch; see [tiers.Feed].
func (r *reader) Next(ctx context.Context) (*tiers.Batch, error) {
	for {
		if r.closed.Load() {
			return nil, errClosed
		}
		if ctx.Err() != nil {
			return nil, ctxerr.Of(ctx)
		}
		if r.missed {
			return nil, errMissed
		}
		if len(r.ready) > 0 {
			b := r.ready[0]
			r.ready = r.ready[1:] // do not clear the element: other readers may share the slice
			return b, nil
		}
		if err := r.stage(ctx); err != nil {
			return nil, err
		}
	}
}

// Close terminates the feed and unblocks Next.
func (r *reader) Close() {
	if r.closed.Swap(true) {
		return
	}
	r.interrupt.Set()
	r.f.requests.remove(r)
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	r.s.removeReader(r.viewer)
}

// wait blocks until c is ready, a progress report is due or the time limit expires. A limit of 0
// means no timeout. It returns an error only if the feed is closed or ctx is canceled.
func (r *reader) wait(ctx context.Context, c <-chan struct{}, limit time.Duration) error {
	var late <-chan time.Time
	if limit > 0 {
		late = time.After(limit)
	}
	select {
	case <-c:
		return nil
	case <-late:
		return nil
	case <-r.interrupt:
		if r.closed.Load() {
			return errClosed
		}
		return nil
	case <-ctx.Done():
		return ctxerr.Of(ctx)
	}
}

// begin is the first stage of a feed, and determines which znodes the client is missing. It uses
// the changes since the client's resume position if they are still known, and otherwise compares
// checksums.
func (r *reader) begin(ctx context.Context) error {
	select {
	case <-r.s.ready:
	default:
		return r.wait(ctx, r.s.ready, 0)
	}
	if err := r.s.endErr(); err != nil {
		return err
	}
	if _, known := r.f.freshFor(ctx); !known { // the member has not caught up since startup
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

// awaitPosition waits until this member has applied the commits that a resuming client has already
// seen. It fails after catchUpTimeout.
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

// compare determines which znodes to send by comparing the checksums of the client's cache with
// those of the subtree.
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
	if len(r.stale) <= maxSyncZnodes && r.image == nil { // few enough to send in one step
		for _, x := range r.stale {
			r.dirty[x.path] = x.mayHave
		}
		r.stale, r.stage = nil, r.synchronize
	}
}

// fill sends the current state of the next chunk of the znodes that the client is missing.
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

// read returns the current state of paths as visible to this reader, and adds any other changed
// paths to r.dirty. public is true if all readers would get the same result.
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

// filterVisible removes the znodes that the reader may not see. A deleted or hidden znode is
// reported as deleted only if the client may have it cached, according to the callback.
func (r *reader) filterVisible(
	found []tiers.Change, had func(int) bool,
) (cs []tiers.Change, public bool) {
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

// scanHistory marks the paths that have changed since the reader's position as still to be sent.
func (r *reader) scanHistory() { r.f.tree.View(func(m Moment) { r.scan(m.History()) }) }

// scan marks the paths that have changed since the reader's position as still to be sent. Unlike
// scanHistory, it requires the caller to hold a view of the tree.
func (r *reader) scan(h *History) {
	r.missed = !h.since(r.at, func(path string, was *access.List) {
		if tiers.AtOrBelow(path, r.s.path) {
			r.dirty[path] = r.dirty[path] || was == nil ||
				was.Allows(tiers.PermRead, r.viewer.caller)
		}
	})
	r.at = h.at
}

// synchronize ends a client's catch-up. It sends all znodes that have changed in the meantime, read
// from one view of the tree, so that the client's cache is consistent afterwards.
func (r *reader) synchronize(context.Context) error {
	f, s := r.f, r.s
	f.mu.Lock()
	defer f.mu.Unlock()
	var found []tiers.Change
	f.advance(func(m Moment) {
		r.scan(m.History())
		if r.missed || len(r.dirty) > maxSyncZnodes {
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
	r.ready = splitBatches(append(r.held, changes...), r.checkpoint())
	r.ready[0].Renewed, r.ready[0].RenewAll = r.renew, r.renewAll
	r.renew, r.renewAll, r.held, r.maxHeld = nil, false, nil, maxHeldZnodes
	r.dirty = make(map[string]bool)
	r.next, r.stage = s.latest(), r.follow
	return nil
}

// checkpoint describes the client's cache once it has all published changes. The caller must hold
// Feeder.mu.
func (r *reader) checkpoint() *checkpoint {
	end := r.f.end
	end.sum, end.whole = r.s.sum-r.viewer.hidden.sum, r.viewer.hidden.znodes == 0
	return &end
}

// readAhead reads the znodes that changed during a client's catch-up in chunks, so that few are
// left for synchronize, which must read the rest under one lock.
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

// dropOutdated discards the buffered, unsent states of znodes that have changed again since they
// were read.
func (r *reader) dropOutdated() {
	r.held = slices.DeleteFunc(r.held, func(c tiers.Change) bool {
		_, again := r.dirty[c.Path]
		if again {
			r.dirty[c.Path] = true // the client may still have an older state
		}
		return again
	})
}

// follow sends the next published changes to a client that has caught up, or waits until there are
// some.
func (r *reader) follow(ctx context.Context) error {
	st, lost, more, err := r.s.after(r.next)
	switch {
	case err != nil:
		return err
	case lost:
		r.stage = r.synchronize
		return nil
	case st == nil && r.reportDue.Load():
		r.reportProgress()
		return nil
	case st == nil:
		return r.wait(ctx, more, 0)
	}
	r.next++
	r.at, r.ready = st.at, st.batches(r.viewer)
	return nil
}
