package mirror

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/watch"
	"github.com/strata-coord/strata/tiers/mirror/disk"
)

// Upstream is a whole tree at the far end of a connection: a *remote.Client.
type Upstream interface {
	tiers.Tier
	tiers.Feeder

	Zxid() tiers.Zxid // the latest state of the replicated tree that was seen
	// Prefixes are the paths whose contracts may differ, longest first; none while they are not
	// known.
	Prefixes() []string
	// Whereabouts returns the name of the cluster, and addresses of its members, as far as they are
	// known.
	Whereabouts() (cluster string, members []string)
	// Cut tells that no member can be reached, so that requests fail at once.
	Cut() bool
	// FeedsOnly tells that no member can be reached, but somebody who feeds this program from his
	// memory: of what it reads there must be a copy.
	FeedsOnly() bool
}

// Options of a Tier.
type Options struct {
	// Keep are prefixes that are always copied.
	Keep []string
	// Room bounds what other copies take, in bytes. They are made of what programs use. 0: 64 MiB;
	// negative: there are none.
	Room int64
	// Serves tells that others are fed from here. Then pieces of large values are remembered for
	// them, up to Room; else only as many as programs here may read at about the same time.
	Serves bool
	// Own tells that the tree above only shows what this program may read by its own identity: then
	// copies answer all who read here.
	Own bool
	// Disk keeps the copies for the next start; nil: nothing does. The Tier closes it.
	Disk   *disk.Disk
	Logger *slog.Logger
}

const (
	defaultRoom = 64 << 20
	// idleTime is how long a copy stays that nobody uses.
	idleTime = 5 * time.Minute
	// firstState is how long a new watch waits for the copy that it belongs to.
	firstState = 2 * time.Second
)

// Tier answers from copies where the contract allows it: reads and watches of readonly and eventual
// paths. All else goes to the tree above. A session never sees an earlier state than before, and
// its own writes. Its methods may be called concurrently.
type Tier struct {
	up     Upstream
	stream watch.Stream // of up; nil if it has none
	mirror *Mirror
	room   int64
	copies bool // there may be some
	marks  marks
	disk   *disk.Disk // may be nil
	pieces pieces
	herds  herds

	// moving is held while a watch moves from a copy to the member, and shared by Unwatch.
	moving sync.RWMutex

	mu    sync.Mutex
	asked map[string]time.Time // what was read once lately; guarded by mu
}

var (
	_ tiers.Tier   = (*Tier)(nil)
	_ tiers.Feeder = (*Tier)(nil)
)

// Over returns a Tier in front of up. Callers must call Close.
func Over(up Upstream, o Options) *Tier {
	if o.Room == 0 {
		o.Room = defaultRoom
	}
	t := &Tier{
		up: up, room: o.Room, copies: o.Room > 0 || len(o.Keep) > 0, disk: o.Disk,
		asked: make(map[string]time.Time),
	}
	t.herds.active = make(map[herdKey]*herd)
	t.herds.parked = make(map[tiers.SessionID]*parkedRead)
	t.mirror = New(Config{
		Source: up, Caller: []tiers.Identity{{Scheme: "super"}}, Zxid: up.Zxid,
		Replicated: func(path string) bool { return up.Contract(path).ReplicatedZxids },
		Own:        o.Own, Room: max(o.Room, 1), Idle: idleTime, Logger: o.Logger,
		Disk: o.Disk, Home: func() disk.Cluster { return homeOf(up, o.Disk) }, Cut: up.Cut,
		Moved: t.marks.forget,
	})
	if source, ok := up.(interface{ OnClusterChange(f func()) }); ok {
		source.OnClusterChange(t.mirror.reset)
	}
	t.mirror.evicted, t.mirror.spansRoutes = t.handleEviction, t.spansRoutes
	if s, ok := up.(interface{ WatchStream() watch.Stream }); ok {
		t.stream = s.WatchStream()
		t.stream.Observe(t.observeEvent)
		t.mirror.mu.Lock()
		t.mirror.watchedUpstream = t.stream.Paths
		t.mirror.mu.Unlock()
	}
	pieceRoom := min(o.Room, ownPieces)
	if o.Serves {
		pieceRoom = o.Room
	}
	t.pieces.init(up, pieceRoom, t.mirror)
	for _, prefix := range o.Keep {
		t.mirror.Keep(prefix)
	}
	return t
}

// Close ends the copies. With a disk, it returns when that has their last states.
func (t *Tier) Close() error {
	t.pieces.close()
	t.mirror.Close()
	return t.disk.Close()
}

// Mirror has the copies. It feeds others.
func (t *Tier) Mirror() *Mirror { return t.mirror }

// Feed is that of the tree above, which has all paths. Mirror feeds from the copies.
func (t *Tier) Feed(q tiers.FeedQuery) (tiers.Feed, error) { return t.up.Feed(q) }

// Contract is that of the tree above.
func (t *Tier) Contract(path string) tiers.Contract {
	c := t.up.Contract(path)
	c.MergedEvents = c.MergedEvents || t.copies && !c.Linearizable
	return c
}

// Touch goes up.
func (t *Tier) Touch(id tiers.SessionID) { t.up.Touch(id) }

// Read answers from a copy if there is one that will do.
func (t *Tier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.IsPiece() {
		return t.pieces.read(ctx, q.Path)
	}
	t.pieces.doubt(&q)
	c := t.up.Contract(q.Path)
	seen, _ := t.marks.of(q.Session)
	v, ok, err := t.read(&q, &c, seen)
	if !ok && !c.Linearizable && (q.Watch != nil && !t.armsAtMember(&q) || t.up.FeedsOnly()) {
		// With some watches here and some above, one change would be two events.
		if t.prepare(ctx, q.Path) {
			v, ok, err = t.read(&q, &c, seen)
		}
	}
	if ok {
		return v, err
	}
	if c.ReplicatedZxids && !c.Linearizable { // the copy may have come from another member
		q.AtLeast = max(q.AtLeast, seen)
	}
	keep := t.keepsWatch(&q)
	v, err = t.readUpstream(ctx, q)
	heard := time.Now()
	if t.mayRecall(&q, err) {
		if v, ok, err := t.recall(ctx, &q); ok {
			return v, err
		}
	}
	shown := make(chan error, 1)
	t.told(&q, &c, &v, err, func(err error) { shown <- err })
	if len(shown) > 0 { // ctx may be why there is no answer, which err says
		return v, t.waited(&q, &c, &v, <-shown, heard, keep)
	}
	select {
	case err = <-shown:
	case <-ctx.Done():
		err = &tiers.OpError{Op: "read", Path: q.Path, Err: context.Cause(ctx)}
	}
	return v, t.waited(&q, &c, &v, err, heard, keep)
}

// waited adds to the age of an answer the time that it has waited since it was heard. Errors: err;
// ErrStale if it is now older than its route allows.
func (t *Tier) waited(
	q *tiers.Query, c *tiers.Contract, v *tiers.View, err error, heard time.Time, keepWatch bool,
) error {
	answered := err == nil || errors.Is(err, tiers.ErrNoNode)
	if !answered {
		if v.Armed && !keepWatch {
			t.up.Unwatch(q.Watch.Watcher, q.Path, q.Watch.Scope)
		}
		*v = tiers.View{}
		return err
	}
	if v.Staleness == 0 && (c.Linearizable || q.Fresh) {
		return err
	}
	if v.Staleness += time.Since(heard); c.MaxStaleness == 0 || v.Staleness <= c.MaxStaleness {
		return err
	}
	if w := q.Watch; w != nil && v.Armed && !keepWatch {
		t.up.Unwatch(w.Watcher, q.Path, w.Scope)
	}
	err = &tiers.StaleError{
		Path: q.Path, Staleness: v.Staleness, Bound: c.MaxStaleness, Known: true,
	}
	*v = tiers.View{}
	return err
}

// read serves q from a copy, unless it should go to the member.
func (t *Tier) read(q *tiers.Query, c *tiers.Contract, seen tiers.Zxid) (tiers.View, bool, error) {
	if c.Linearizable {
		return tiers.View{}, false, nil
	}
	v, ok, err := t.readCopy(q, c, seen, false)
	if !ok && t.offline() {
		v, ok, err = t.readCopy(q, c, seen, true)
	}
	if !ok {
		t.want(q.Path, q.Watch != nil)
	}
	return v, ok, err
}

// readCopy serves q from a copy. fallback indicates that no member can serve it.
func (t *Tier) readCopy(
	q *tiers.Query, c *tiers.Contract, seen tiers.Zxid, fallback bool,
) (v tiers.View, ok bool, err error) {
	need := Need{Zxid: seen, Age: c.MaxStaleness}
	if fallback && t.adrift() {
		need.Zxid = 0
	}
	switch {
	case fallback:
		v, ok, err = t.readFallback(q, need)
	case t.armsAtMember(q):
		v, ok, err = t.readAndJoin(q, need)
	default:
		v, ok, err = t.mirror.read(q, need, t.marks.freshAfter(q.Session, c.ReplicatedZxids), true)
	}
	if !ok {
		return v, false, nil
	}
	if c.ReplicatedZxids && err == nil {
		if z := newest(&v.Stat); z > seen {
			t.marks.note(q.Session, z)
		}
	}
	return v, true, err
}

// newest is the state in which a znode became what it is.
func newest(s *tiers.Stat) tiers.Zxid { return max(s.Czxid, s.Mzxid, s.Pzxid) }

// told notes what a read of the tree above has shown, and calls done with its error: behind the
// events of what it has shown, where there are watches here. If they don't come, the read fails.
func (t *Tier) told(
	q *tiers.Query, c *tiers.Contract, v *tiers.View, err error, done func(error),
) {
	t.mirror.Shown(t.up.Zxid())
	if w := q.Watch; w != nil && v.Armed {
		if !watch.OneShot(w.Scope) {
			t.observeArmed(w.Watcher, q.Path, w.Scope)
		}
		// The same watch in a copy still owes the events of the changes that this read shows.
		if path, next := q.Path, done; t.mirror.HasWatch(w.Watcher, path, w.Scope) {
			done = func(err error) {
				if err == nil || errors.Is(err, tiers.ErrNoNode) {
					t.mirror.Unwatch(w.Watcher, path, w.Scope)
				}
				next(err)
			}
		}
	}
	missing := errors.Is(err, tiers.ErrNoNode)
	if err != nil && !missing {
		done(err)
		return
	}
	if c.ReplicatedZxids {
		z := newest(&v.Stat)
		if missing || q.Fresh || q.Want >= tiers.WantNothing {
			z = v.Zxid
		}
		t.marks.note(q.Session, z)
	}
	x := t.mirror.Find(q.Path)
	if x == nil || c.Linearizable || !missing && q.Want >= tiers.WantNothing {
		done(err)
		return
	}
	f := &fact{known: time.Now(), shown: read(reading(q.Path), v, err)}
	// A session whose watches are at the member has already received its events.
	if !t.mirror.hub.Any() || t.stream != nil && q.Watch != nil && sessionOf(q.Watch.Watcher) != 0 {
		x.expect(f)
		done(err)
		return
	}
	f.tell = func() { done(err) }
	f.late = func() {
		done(&tiers.OpError{Op: "read", Path: q.Path, Err: fmt.Errorf(
			"%w: it has changed, and those who watch it could not be told yet", tiers.ErrUnavailable)})
	}
	x.expect(f)
}

// Follow answers from a copy if nothing is to be waited for.
func (t *Tier) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	c := t.up.Contract(q.Path)
	after = t.herds.resolve(after)
	seen, open := t.marks.of(q.Session)
	if !open && (after == nil || after.Answered()) {
		if v, ok, err := t.read(&q, &c, seen); ok {
			return tiers.Completed(tiers.Receipt{Zxid: v.Zxid, View: v}, err)
		}
		if !c.Linearizable {
			return t.followInHerd(ctx, q)
		}
	} else if q.Watch != nil && !c.Linearizable {
		t.prefetch(q.Path)
	}
	return t.followMember(ctx, q, after)
}

// followMember sends a Follow to the member, and falls back to the cache if that is unavailable.
func (t *Tier) followMember(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	c := t.up.Contract(q.Path)
	if c.ReplicatedZxids && !c.Linearizable {
		seen, _ := t.marks.of(q.Session)
		q.AtLeast = max(q.AtLeast, seen)
	}
	keep := t.keepsWatch(&q)
	in := t.followUpstream(ctx, q, after)
	p := tiers.Relay(in)
	in.Then(func(r tiers.Receipt, err error) {
		heard := time.Now()
		tell := func() {
			t.told(&q, &c, &r.View, err, func(err error) {
				err = t.waited(&q, &c, &r.View, err, heard, keep)
				p.Complete(r, err)
			})
		}
		if !t.mayRecall(&q, err) {
			tell()
			return
		}
		t.mirror.work.Go(func() { // as it may wait for the disk
			if v, ok, err := t.recall(t.mirror.ctx, &q); ok {
				p.Complete(tiers.Receipt{Zxid: v.Zxid, View: v}, err)
			} else {
				tell()
			}
		})
	})
	return p
}

// Submit sends txn up. Where programs watch copies, its answer comes behind its events.
func (t *Tier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	t.herds.flush(txn.Session)
	t.marks.count(txn.Session, 1)
	in := t.up.Submit(ctx, txn)
	p := tiers.Relay(in)
	in.Then(func(r tiers.Receipt, err error) {
		t.marks.count(txn.Session, -1)
		t.mirror.Shown(t.up.Zxid())
		if len(txn.Ops) > 0 && t.up.Contract(txn.Ops[0].Path).ReplicatedZxids {
			t.marks.note(txn.Session, r.Zxid)
		}
		if errors.Is(err, tiers.ErrUnknownOutcome) {
			p.Complete(r, err)
			return
		}
		t.behindEvents(t.copiesOf(&txn), wrote(&txn, &r, err), false, func() { p.Complete(r, err) })
	})
	return p
}

// copiesOf returns the copies that a txn is about.
func (t *Tier) copiesOf(txn *tiers.Txn) (all []*Copy) {
	for i := range txn.Ops {
		if c := t.mirror.Find(txn.Ops[i].Path); c != nil && !slices.Contains(all, c) {
			all = append(all, c)
		}
	}
	return all
}

// behindEvents calls f behind the events of what this program was told of, as far as there are
// watches here. Reads wait for the copies in any case.
func (t *Tier) behindEvents(all []*Copy, shown func(*Copy) bool, last bool, f func()) {
	if t.mirror.hub.Any() {
		expect(all, shown, last, f)
		return
	}
	expect(all, shown, last, func() {})
	f()
}
