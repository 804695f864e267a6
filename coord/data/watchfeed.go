package data

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

const (
	// maxReopenDelay limits the backoff after a failed feed, and so the pause that it adds to a
	// failover.
	maxReopenDelay = 250 * time.Millisecond
	// While a watch reads, its follower checks whether a feed can take over. The interval doubles
	// from minRecheck to maxRecheck, because each switch between the two reloads the subtree.
	minRecheck, maxRecheck = time.Second, time.Minute
)

var (
	errNoFeed = errors.New("no change feed can serve the subtree")
	errReload = fmt.Errorf("%w: the watch is reloading the subtree", tiers.ErrUnavailable)
)

// mayHaveFeed reports whether the subtree at path is separate from /zookeeper, which contains an
// implicit route, and znodes that change without a commit.
func mayHaveFeed(path string) bool { return path != "/" && !tiers.AtOrBelow(path, "/zookeeper") }

// follower receives the states of a subtree from change feeds, on its own goroutine.
//
// It merges each state into one pending update, which the consumer takes whenever it is ready. A
// slow consumer therefore skips to the latest state, and no backlog builds up in the feed.
//
// The follower keeps the checksum of each znode. After a failover, it resumes at the last position.
// If the new source no longer knows the changes since then, the checksums let it send only the
// znodes that may differ. That source may lag, so an update can be older than an earlier one. The
// consumer leaves it pending until later states have been merged into it.
//
// For example, the consumer is at zxid 40 when its member fails. The next source has lost its
// history and is at 38, so its first state reverts /a. That update stays pending. The state at 41
// restores /a and changes /b, and the consumer yields one event, for /b.
type follower struct {
	tier tiers.Tier
	top  string
	wake notify.Signal // signaled when the result of take may have changed

	// The following fields belong to the goroutine that calls run.

	contract tiers.Contract // of top, when the current feed was opened
	start    *startPoint    // nil until the first read in the current tree
	sums     map[string]uint64
	sum      uint64         // the total of sums
	position tiers.Position // of the state that sums describes
	newest   tiers.Zxid     // the highest zxid in the Stats of that state
	inSync   bool           // the consumer reaches that state by applying the pending update

	mu      sync.Mutex
	pending *update // nil if there is none; guarded by mu
	refused bool    // the consumer must read instead; guarded by mu
	err     error   // the error that ends the watch; guarded by mu
}

// startPoint describes the result of a read. The initial state must be at least as recent.
type startPoint struct {
	zxid  tiers.Zxid
	fresh time.Time // stands in for zxid if the feed reports no positions
}

// progressRequester is a feed that can report its position before its next periodic batch.
type progressRequester interface{ RequestProgress() }

func newFollower(t tiers.Tier, top string, wake notify.Signal) *follower {
	return &follower{tier: t, top: top, wake: wake}
}

// take removes and returns the pending update, if there is one and accept allows it. refused
// reports that no feed serves the subtree at present.
func (f *follower) take(accept func(*update) bool) (u *update, refused bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pending != nil && f.pending.ready && accept(f.pending) {
		u, f.pending = f.pending, nil
	}
	return u, f.refused, f.err
}

// run follows one feed after another, until ctx is done or the watch fails.
//
// Only a read can fail the watch, so that both of its sources have the same errors. A feed's errors
// are ambiguous: ErrClosed, for example, can refer to the agent's member.
func (f *follower) run(ctx context.Context) {
	attempts := retry.Attempts{Backoff: retry.Backoff{Max: maxReopenDelay}}
	recheck := retry.Backoff{Min: minRecheck, Max: maxRecheck}
	for ctx.Err() == nil {
		began := time.Now()
		err := f.readTop(ctx)
		if err == nil {
			err = f.follow(ctx, attempts.Reset)
		} else if !retry.Transient(err) && ctx.Err() == nil {
			f.notify(func() { f.err = err })
			return
		}
		if time.Since(began) > maxRecheck {
			recheck.Reset()
		}
		if ctx.Err() == nil && isRefusal(err) {
			f.inSync = false
			f.notify(func() { f.pending, f.refused = nil, true })
			_ = recheck.Wait(ctx) // the loop's condition handles cancellation
		} else {
			_ = attempts.Wait(ctx, err)
		}
	}
}

// isRefusal reports whether a feed has failed with an error that a prompt retry would repeat.
func isRefusal(err error) bool {
	return errors.Is(err, tiers.ErrContract) ||
		!retry.Transient(err) && !errors.Is(err, tiers.ErrClosed)
}

// notify changes the fields that the consumer reads, and wakes it.
func (f *follower) notify(change func()) {
	f.mu.Lock()
	change()
	f.mu.Unlock()
	f.wake.Set()
}

// readTop reads the watched znode. The first read in a tree has the guarantees of its route, and
// sets the start point, because a feed by itself may lack acknowledged writes.
func (f *follower) readTop(ctx context.Context) error {
	c := f.tier.Contract(f.top)
	if !sameTree(&c, &f.contract) {
		f.forget()
		f.start = nil
	}
	f.contract = c
	began := time.Now()
	v, err := f.tier.Read(ctx,
		tiers.Query{Path: f.top, Want: tiers.WantData, Prefix: f.start != nil})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return err
	}
	if f.start == nil {
		f.start = &startPoint{zxid: v.Zxid, fresh: began.Add(-v.Staleness)}
	}
	return nil
}

// hasReachedStart reports whether the state after end is at least as recent as the start point.
func (f *follower) hasReachedStart(end *tiers.Batch) bool {
	switch {
	case !f.contract.ReplicatedZxids: // the feed starts from the replica that serves the reads
		return true
	case end.Progress.Zxid != 0:
		return end.Progress.Zxid >= f.start.zxid
	}
	return !end.Fresh.Before(f.start.fresh)
}

// sameTree reports whether the zxids under two contracts of a path are comparable.
func sameTree(a, b *tiers.Contract) bool {
	return a.Generation == b.Generation && a.ReplicatedZxids == b.ReplicatedZxids
}

// forget makes the next feed send the whole subtree.
func (f *follower) forget() {
	f.sums, f.sum, f.position, f.newest, f.inSync = nil, 0, nil, 0, false
}

// follow opens a feed and publishes its states until it fails. It calls progressed after each.
func (f *follower) follow(ctx context.Context, progressed func()) error {
	q := tiers.FeedQuery{Path: f.top, From: f.position, Have: f.digest(), Cached: true}
	feed, err := tiers.FeedOf(f.tier, q)
	if err != nil {
		return err
	}
	defer feed.Close()
	for first := true; ; first = false {
		d := delta{changes: make(map[string]*tiers.Change), all: first && len(q.Have) == 0}
		end, err := d.receive(ctx, feed, q.Have)
		if err != nil {
			return err
		}
		if c := f.tier.Contract(f.top); !sameTree(&c, &f.contract) {
			return errReload
		}
		d.addMissing(f.sums, q.Have)
		if err := f.publish(&d, end); err != nil {
			return err
		}
		progressed()
		if r, ok := feed.(progressRequester); ok && first && !f.hasReachedStart(end) {
			r.RequestProgress()
		}
	}
}

// digest returns the checksums with which a source can find the znodes that have changed.
func (f *follower) digest() tiers.Digest {
	if len(f.sums) == 0 {
		return nil
	}
	d := tiers.NewDigest(len(f.sums))
	for path, sum := range f.sums {
		d[d.Part(path)] += sum
	}
	return d
}

// publish advances the follower to the state after d, whose last batch is end, and merges the
// difference into the pending update.
func (f *follower) publish(d *delta, end *tiers.Batch) error {
	loading := f.sums == nil
	changes := f.record(d)
	f.position = end.At
	switch {
	case f.sum != end.Sum && loading: // the tier's feeds are faulty
		f.forget()
		return errNoFeed
	case f.sum != end.Sum:
		f.forget()
		return errReload
	case !end.Whole: // the feed reports hidden znodes as deleted, and not their number
		return errNoFeed
	case !f.inSync && !loading: // the consumer has been reading, so it needs every znode
		f.forget()
		return errReload
	}
	f.notify(func() {
		if f.pending == nil || !f.inSync {
			f.pending = &update{reset: !f.inSync, generation: f.contract.Generation}
		}
		f.pending.merge(changes)
		f.describe(f.pending, end)
		f.refused = false
	})
	f.inSync = true
	return nil
}

// record updates the checksums, and returns the changes of d that alter them.
func (f *follower) record(d *delta) []change {
	if f.sums == nil {
		f.sums = make(map[string]uint64, len(d.changes))
	}
	changes := make([]change, 0, len(d.changes))
	for path, c := range d.changes {
		old, existed := f.sums[path]
		if c.Deleted {
			if existed {
				delete(f.sums, path)
				f.sum -= old
				changes = append(changes, change{Change: c, at: d.deletionZxid(path, f.top)})
			}
			continue
		}
		if sum := c.Sum(); !existed || sum != old {
			f.sums[path] = sum
			f.sum += sum - old
			f.newest = max(f.newest, c.Stat.Mzxid, c.Stat.Pzxid)
			changes = append(changes, change{Change: c, at: c.Stat.Mzxid, created: !existed})
		}
	}
	return changes
}

// describe stores in u the position of the state after end.
func (f *follower) describe(u *update, end *tiers.Batch) {
	p := end.Progress
	u.ready, u.fresh = f.hasReachedStart(end), end.Fresh
	// A Seq reveals a move to the eventual tier before the contract does.
	u.consistent = f.contract.ReplicatedZxids && (p.Zxid != 0 || p.Seq == 0 && p.MemberSeq == 0)
	switch {
	case !u.consistent, p.Zxid == 0 && len(f.sums) == 0: // every subtree was missing at zxid 0
		u.position, u.zxid = 0, 0
	case p.Zxid == 0:
		// A cache that was loaded from disk has no position. The subtree has had its state since its
		// last change, which a Stat records even if it was a deletion.
		u.position, u.zxid = 0, f.newest
	default:
		u.position, u.zxid = p.Zxid, p.Zxid
	}
}

// delta collects the batches that lead from one state of a feed to the next.
type delta struct {
	changes map[string]*tiers.Change // shared with other readers of the feed
	all     bool                     // changes has every znode that exists
	renewed map[uint32]bool          // changes has every znode in these buckets of the digest
}

// receive adds batches to d, and returns the first that is complete. have is the feed's digest.
func (d *delta) receive(
	ctx context.Context, feed tiers.Feed, have tiers.Digest,
) (*tiers.Batch, error) {
	for {
		b, err := feed.Next(ctx)
		if err != nil {
			return nil, err
		}
		if b.RenewAll {
			d.all = true
			clear(d.changes)
		}
		if len(b.Renewed) > 0 {
			d.renew(b.Renewed, have)
		}
		for i := range b.Changes {
			d.changes[b.Changes[i].Path] = &b.Changes[i]
		}
		if b.Complete {
			return b, nil
		}
	}
}

// renew records that the feed resends the given buckets of the digest.
func (d *delta) renew(buckets []uint32, have tiers.Digest) {
	if d.renewed == nil {
		d.renewed = make(map[uint32]bool)
	}
	resent := make(map[uint32]bool, len(buckets))
	for _, bucket := range buckets {
		d.renewed[bucket], resent[bucket] = true, true
	}
	maps.DeleteFunc(d.changes, func(path string, _ *tiers.Change) bool {
		return resent[have.Part(path)]
	})
}

// addMissing adds a deletion for each previous znode that the feed would have resent if it existed.
func (d *delta) addMissing(previous map[string]uint64, have tiers.Digest) {
	if !d.all && len(d.renewed) == 0 {
		return
	}
	for path := range previous {
		if d.changes[path] == nil && (d.all || d.renewed[have.Part(path)]) {
			d.changes[path] = &tiers.Change{Path: path, Deleted: true}
		}
	}
}

// deletionZxid returns the latest zxid at which path can have been deleted, because feeds do not
// report the exact one. It is the last change to the children of the nearest remaining ancestor.
func (d *delta) deletionZxid(path, top string) tiers.Zxid {
	for len(path) > len(top) {
		path = tiers.ParentPath(path)
		c := d.changes[path]
		if c == nil {
			break
		}
		if !c.Deleted {
			return c.Stat.Pzxid
		}
	}
	return math.MaxInt64
}
