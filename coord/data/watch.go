package data

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Kind is the type of an [Event].
type Kind uint8

const (
	Present  Kind = iota + 1 // the znode exists; the event carries its current value
	Deleted                  // a previously reported znode was deleted
	Complete                 // the initial state has been reported in full; sent once
)

func (k Kind) String() string {
	switch k {
	case Present:
		return "present"
	case Deleted:
		return "deleted"
	case Complete:
		return "complete"
	}
	return "unknown event"
}

// Event is a notification from [Watch] about the state of a znode.
type Event struct {
	Kind Kind
	Path string // for a Complete event, the watched path
	// Value and Stat are set in Present events. The caller may modify Value. For a large (chunked)
	// value, Value is nil and Stat.DataLength is its size; use Get to read it.
	Value []byte
	Stat  tiers.Stat
	// Hidden is set in the Complete event. It is the number of znodes that were skipped because
	// their ACLs deny reading, not counting their descendants.
	Hidden int
	// Last marks the last event of a group. The first group ends with the Complete event. An
	// application that applies each group atomically exposes only the states at these marks.
	Last bool
	// Consistent and Zxid are set only with Last. Consistent means that the events so far describe
	// exactly the subtree at Zxid. Otherwise they may combine several states, and Zxid is zero.
	Consistent bool
	Zxid       tiers.Zxid
}

// Watch yields the current state of the znode at path and of its children, then a Complete event,
// and then each change, until ctx is done or the caller breaks out of the loop. With [Recursive],
// it covers all descendants. The znode does not have to exist.
//
// Events arrive in groups; see Event.Last. In a recursive watch within a strong or readonly route,
// each group leads to the subtree at one zxid, so it never ends inside a transaction. A failover
// then costs only the changes that the watch has missed. In the following cases, Watch reads each
// changed znode separately instead. Event.Consistent is then false, as on eventual routes:
//
//   - The watch is not recursive.
//   - Another route begins below path, or path is "/" or belongs to /zookeeper.
//   - ACLs hide a znode of the subtree from the caller.
//   - The tier has no change feeds; see tiers.Feeder.
//   - At an agent, the route is cached but the subtree does not fit in the cache, or 512 other
//     watches already use change feeds from the member.
//
// Within a group, parents are reported before their children, and deletions of children before
// those of their parents. Other events follow the order of their znodes' last writes, except in the
// cases above. A deletion can be reported as late as the last creation or deletion of a sibling,
// or later if an ancestor was recreated. At a mark that is not consistent, the parent of a reported
// znode can be missing.
//
// A slow consumer never blocks a writer. It always receives the latest state of every znode, but
// may skip intermediate states, including znodes that were created and deleted in between. On
// strong and readonly routes, a watch returns to an earlier state only after a move or an agent's
// switch to another cluster. The initial state is as recent as the result of a [Get], so on a
// strong route it includes every write that was acknowledged before the iteration began.
//
// Descendants that the caller may not read are skipped with their subtrees; see Event.Hidden. A
// znode that becomes unreadable is not reported as deleted. If path itself is unreadable, Watch
// fails with strata.ErrNoAuth.
//
// Watch keeps waiting during leader elections, reconnections and loss of quorum, which [OnFresh]
// can detect. Any other error is yielded and ends the iteration. Watch keeps the reported paths in
// memory, and the values of the current and the next group. The first group has all values.
func Watch(ctx context.Context, t Tree, path string, opts ...Option) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		o := optionsOf(path, opts...)
		if err := o.validate("watch", acceptsRecursive|acceptsOnFresh); err != nil {
			yield(Event{}, err)
			return
		}
		w := &watch{
			tree: t, tier: t.Tier(), top: path, deep: o.recursive, yield: yield,
			changes: newChanges(path, o.recursive), known: make(map[string]version), round: 1,
			hidden: make(map[string]bool), onFresh: o.onFresh,
		}
		defer w.stopReading()
		err := w.followUntilClosed(ctx)
		if err != nil && !errors.Is(err, errStopped) && ctx.Err() == nil {
			yield(Event{}, opError("watch", path, err))
		}
	}
}

// errStopped indicates that the consumer broke out of its loop, so yield must not be called again.
var errStopped = errors.New("the caller stopped iterating over the watch events")

// watch holds the state of one call to Watch. Unless noted otherwise, only the consumer's goroutine
// accesses its fields.
//
// A watch has two sources. A follower receives whole states of the subtree from a change feed
// (watchfeed.go and watchupdate.go). While no feed can serve the subtree, the watch sets a
// tiers.Watcher and reads the paths that it reports (watchreads.go). Both sources yield their
// differences from the field known, and neither uses a state before the field seen. The watch can
// therefore switch between them without repeating an event or going back in time.
type watch struct {
	tree    Tree
	tier    tiers.Tier
	top     string
	deep    bool
	yield   func(Event, error) bool
	onFresh func(time.Time) // nil without the option OnFresh

	follower   *follower // nil if the watch can only read
	changes    *changes
	reading    bool           // changes is set as a watcher
	poller     *poller        // nil until the watch has reported freshness from reads
	background sync.WaitGroup // the goroutines of follower and poller

	known map[string]version // znodes that have been reported as present
	round uint32             // increases with each full scan; never 0

	hidden map[string]bool // paths whose last read was denied

	complete bool      // the Complete event has been yielded
	held     Event     // the group's latest event, which may be its last; Kind is 0 if none
	fresh    time.Time // the last argument of onFresh

	generation uint32 // the tiers.Contract.Generation for which seen is valid

	mu sync.Mutex
	// seen is the highest zxid of any read, or any update with changes. Later ones must be at least
	// this recent, even if another member serves them. Guarded by mu.
	seen tiers.Zxid
	// recent is true if the zxid in the field seen is at least that of every write acknowledged
	// before the last full scan began. Any replica that has reached that zxid can then serve reads,
	// which avoids a quorum round trip per znode. Guarded by mu.
	recent bool
	// tierPaths maps the name of each tier that the last full scan or a later read has used to one
	// of its paths. It is nil without onFresh. Guarded by mu.
	tierPaths map[string]string
}

// version identifies a state of a znode, in order to detect changes.
type version struct {
	czxid, mzxid tiers.Zxid
	data         int32
	generation   uint32
	round        uint32 // watch.round when the znode was last found; 0 if it was deleted
}

// followUntilClosed is like follow, but fails with tiers.ErrClosed when the node or agent stops,
// which causes no watch event.
func (w *watch) followUntilClosed(ctx context.Context) error {
	entry := apptier.EntryOf(w.tier)
	if entry == nil {
		return w.follow(ctx)
	}
	var monitor sync.WaitGroup
	defer monitor.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	monitor.Go(func() {
		select {
		case <-entry.Node.Done():
			cancel()
		case <-ctx.Done():
		}
	})
	err := w.follow(ctx)
	if errors.Is(err, context.Canceled) {
		return tiers.ErrClosed // Watch discards this if its caller has canceled
	}
	return err
}

// follow yields the current state and then each change, until ctx is done, the reader stops or a
// read fails permanently.
func (w *watch) follow(ctx context.Context) error {
	defer w.background.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if w.deep && mayHaveFeed(w.top) {
		w.follower = newFollower(w.tier, w.top, w.changes.wake)
		w.background.Go(func() { w.follower.run(ctx) })
	} else if err := w.startReading(); err != nil {
		return err
	}
	loop := notify.Loop{Wake: w.changes.wake, Retryable: retry.Transient}
	return loop.Run(ctx, func() (bool, error) {
		err := w.yieldGroup(ctx)
		return errors.Is(err, errStopped), err // errStopped must not be replaced by ctx's error
	})
}

// yieldGroup yields the pending changes, if there are any, from the source that serves the watch.
func (w *watch) yieldGroup(ctx context.Context) error {
	if w.follower == nil {
		return w.yieldReads(ctx)
	}
	u, refused, err := w.follower.take(w.mayApply)
	switch {
	case err != nil:
		return err
	case refused:
		return w.yieldReads(ctx)
	}
	w.stopReading()
	if u == nil {
		return nil
	}
	return w.yieldUpdate(ctx, u)
}

// remember records the current Stat of a znode, and reports whether that requires an event.
func (w *watch) remember(path string, stat *tiers.Stat) (changed bool) {
	old, known := w.known[path]
	now := version{stat.Czxid, stat.Mzxid, stat.Version, w.generation, w.round}
	w.known[path] = now
	old.round = w.round
	return !known || now != old
}

// presentEvent returns the event for a znode that is new or has changed.
func presentEvent(path string, v *tiers.View) Event {
	e := Event{Kind: Present, Path: path, Stat: statOf(path, v)}
	if _, is := large.Size(path, v.Data); !is {
		e.Value = bytes.Clone(v.Data)
	}
	return e
}

// send adds e to the current group. After the initial state, each event is yielded only by the next
// call of send or endGroup, which shows whether it is the group's last.
func (w *watch) send(e Event) error {
	if w.complete {
		e, w.held = w.held, e
	}
	if e.Kind != 0 && !w.yield(e, nil) {
		return errStopped
	}
	return nil
}

// endGroup yields the last event of the current group, unless the group is empty. It stores its
// arguments in the event's fields of the same names.
func (w *watch) endGroup(consistent bool, zxid tiers.Zxid) error {
	e := w.held
	if !w.complete {
		e = Event{Kind: Complete, Path: w.top, Hidden: len(w.hidden)}
	}
	w.held, w.complete = Event{}, true
	e.Last, e.Consistent, e.Zxid = true, consistent, zxid
	if e.Kind != 0 && !w.yield(e, nil) {
		return errStopped
	}
	return nil
}
