package data

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/strata-coord/strata/coord/data/large"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic/tally"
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
}

// Watch yields the current state of the znode at path and of its children, then a Complete event,
// and then each change, until ctx is done or the caller breaks out of the loop. With [Recursive],
// it covers all descendants. The znode does not have to exist.
//
// A slow consumer always receives the latest state of every znode, but may skip intermediate
// states, including znodes that were created and deleted in between. Parents are reported before
// their children, and deletions of children before those of their parents. Events are otherwise
// unordered.
//
// Descendants that the caller may not read are skipped with their subtrees; see Event.Hidden. A
// znode that becomes unreadable is not reported as deleted. If path itself is unreadable, Watch
// fails with tiers.ErrNoAuth.
//
// Watch keeps waiting during leader elections, reconnections and loss of quorum. Any other error is
// yielded and ends the iteration. It keeps the reported paths in memory, but not their values.
func Watch(ctx context.Context, t Tree, path string, opts ...Option) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		o := optionsOf(path, opts...)
		if err := o.validate("watch", acceptsRecursive); err != nil {
			yield(Event{}, err)
			return
		}
		deep := o.recursive
		w := &watch{
			tier: t.Tier(), top: path, deep: deep, yield: yield, known: make(map[string]version),
			changes: newChanges(path, deep), hidden: make(map[string]bool),
		}
		defer w.tier.Unwatch(w.changes, "", tiers.ScopeAny)
		// Set the watch before the first read, so that no change is missed in between.
		err := w.tier.AddWatch(path, tiers.ScopeRecursive, w.changes)
		if err == nil {
			err = w.followUntilClosed(ctx)
		}
		if err != nil && !errors.Is(err, errStopped) && ctx.Err() == nil {
			yield(Event{}, opError("watch", path, err))
		}
	}
}

// errStopped indicates that the consumer broke out of its loop, so yield must not be called again.
var errStopped = errors.New("the caller stopped iterating over the watch events")

// watch holds the state of one call to Watch. Unless noted otherwise, only the consumer's goroutine
// accesses its fields.
type watch struct {
	tier    tiers.Tier
	top     string
	deep    bool
	yield   func(Event, error) bool
	changes *changes

	known map[string]version // znodes that have been reported as present
	round uint32             // number of the most recent full scan, starting at 1

	hidden map[string]bool // paths whose last read was denied

	generation uint32 // the tiers.Contract.Generation for which seen is valid

	mu sync.Mutex
	// seen is the highest zxid that any read has returned. Later reads must be at least this
	// recent, even if another member serves them. Guarded by mu.
	seen tiers.Zxid
	// recent is true if the zxid in the field seen is at least that of every write acknowledged
	// before the last full scan began. Any replica that has reached that zxid can then serve reads,
	// which avoids a quorum round trip per znode. Guarded by mu.
	recent bool
}

// version identifies a state of a znode, in order to detect changes.
type version struct {
	czxid, mzxid tiers.Zxid
	data         int32
	generation   uint32
	round        uint32 // the last full scan that found the znode; 0 if it was deleted
}

// followUntilClosed is like follow, but fails with tiers.ErrClosed when the node or agent stops,
// which causes no watch event.
func (w *watch) followUntilClosed(ctx context.Context) error {
	entry := apptier.EntryOf(tally.Below(w.tier))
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
	complete := false
	loop := notify.Loop{Wake: w.changes.wake, Retryable: retry.Transient}
	return loop.Run(ctx, func() (bool, error) {
		if err := w.reload(ctx); err != nil || complete || ctx.Err() != nil {
			return false, err
		}
		complete = true
		if !w.yield(Event{Kind: Complete, Path: w.top, Hidden: len(w.hidden)}, nil) {
			return true, errStopped
		}
		return false, nil
	})
}

// reload yields the pending changes. After a transient error they remain pending.
func (w *watch) reload(ctx context.Context) (err error) {
	all, paths := w.changes.take(len(w.known))
	if g := w.tier.Contract(w.top).Generation; g != w.generation {
		w.mu.Lock()
		w.generation, w.seen, all = g, 0, true
		w.mu.Unlock()
	}
	if all {
		err = w.scanAll(ctx)
	} else {
		err = w.scanPaths(ctx, paths)
	}
	if retry.Transient(err) {
		w.changes.restore(all, paths)
	}
	return err
}

// scanAll reads the whole watched subtree and yields every difference from the known state.
func (w *watch) scanAll(ctx context.Context) error {
	w.round++
	clear(w.hidden)
	w.mu.Lock()
	w.recent = false
	w.mu.Unlock()
	if err := w.descend(ctx, w.top); err != nil {
		return err
	}
	var gone []string
	unlisted := make(map[string]struct{}) // the scan could not reach them, but they may exist
	for path, v := range w.known {
		switch {
		case v.round == w.round:
		case w.belowHidden(path):
			unlisted[path] = struct{}{}
		default:
			gone = append(gone, path)
		}
	}
	if err := w.scanPaths(ctx, unlisted); err != nil {
		return err
	}
	return w.emitDeleted(gone)
}

// descend yields the changes to the znode at path and to its watched descendants.
func (w *watch) descend(ctx context.Context, path string) error {
	children, err := w.emit(path, w.readData(ctx, path))
	if err != nil || children == 0 {
		return err
	}
	return w.descendBelow(ctx, path)
}

func (w *watch) descendBelow(ctx context.Context, path string) error {
	found := w.read(ctx, tiers.Query{Path: path, Want: tiers.WantChildren})
	switch {
	case errors.Is(found.err, tiers.ErrNoNode):
		return nil
	case errors.Is(found.err, tiers.ErrNoAuth):
		w.hidden[path] = true
		return nil
	case found.err != nil:
		return found.err
	}
	paths := make([]string, len(found.view.Children))
	for i, name := range found.view.Children {
		paths[i] = join(path, name)
	}
	return w.visitPaths(ctx, paths, func(path string, children int32) error {
		if children == 0 || !w.deep {
			return nil
		}
		return w.descendBelow(ctx, path)
	})
}

// scanPaths reads the given paths and yields their changes. It also reads ancestors that have not
// been reported yet, because a child's notification can arrive before its parent's, and the
// consumer must see the parent first.
func (w *watch) scanPaths(ctx context.Context, paths map[string]struct{}) error {
	for _, path := range slices.Collect(maps.Keys(paths)) {
		for path != w.top {
			path = tiers.ParentPath(path)
			if v, ok := w.known[path]; ok && v.round > 0 {
				break
			}
			paths[path] = struct{}{}
		}
	}
	var gone []string
	err := w.visitPaths(ctx, slices.Sorted(maps.Keys(paths)), func(path string, _ int32) error {
		if v, ok := w.known[path]; ok && v.round == 0 {
			gone = append(gone, path)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return w.emitDeleted(gone)
}

// readBatchSize is the number of znodes that are read concurrently, which saves round trips on a
// remote connection. The values of one batch are in memory at the same time.
const readBatchSize = 32

// visitPaths reads the paths in batches. For each path, it yields any change and then calls f with
// the number of children.
func (w *watch) visitPaths(
	ctx context.Context, paths []string, f func(path string, children int32) error,
) error {
	for some := range slices.Chunk(paths, readBatchSize) {
		found := make([]readResult, len(some))
		var all sync.WaitGroup
		for i, path := range some[1:] {
			all.Go(func() { found[i+1] = w.readData(ctx, path) })
		}
		found[0] = w.readData(ctx, some[0])
		all.Wait()
		for i, path := range some {
			children, err := w.emit(path, found[i])
			found[i] = readResult{}
			if err == nil {
				err = f(path, children)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// readData reads the value and metadata of the znode at path.
func (w *watch) readData(ctx context.Context, path string) readResult {
	return w.read(ctx, tiers.Query{Path: path, Want: tiers.WantData})
}

// belowHidden reports whether an ancestor of path is unreadable.
func (w *watch) belowHidden(path string) bool {
	for len(w.hidden) > 0 && path != w.top {
		if path = tiers.ParentPath(path); w.hidden[path] {
			return true
		}
	}
	return false
}

// emit yields the znode at path if it is new or has changed, and returns its number of children. A
// deleted znode is only marked in w.known, because its children's deletions must be yielded first.
func (w *watch) emit(path string, found readResult) (children int32, err error) {
	old, known := w.known[path]
	delete(w.hidden, path)
	switch {
	case !known && w.belowHidden(path):
		return 0, nil
	case errors.Is(found.err, tiers.ErrNoAuth) && path != w.top:
		w.hidden[path] = true
		if known {
			old.round = w.round
			w.known[path] = old
		}
		return 0, nil
	case errors.Is(found.err, tiers.ErrNoNode):
		if known {
			old.round = 0
			w.known[path] = old
		}
		return 0, nil
	case found.err != nil:
		return 0, found.err
	}
	stat := found.view.Stat
	now := version{stat.Czxid, stat.Mzxid, stat.Version, w.generation, w.round}
	w.known[path] = now
	old.round = w.round
	if known && now == old {
		return stat.NumChildren, nil
	}
	e := Event{Kind: Present, Path: path, Stat: statOf(path, &found.view)}
	if _, is := large.Size(path, found.view.Data); !is {
		e.Value = bytes.Clone(found.view.Data)
	}
	if !w.yield(e, nil) {
		return 0, errStopped
	}
	return stat.NumChildren, nil
}

// emitDeleted yields a Deleted event for each path, children before parents.
func (w *watch) emitDeleted(paths []string) error {
	slices.Sort(paths)
	for _, path := range slices.Backward(paths) {
		delete(w.known, path)
		if !w.yield(Event{Kind: Deleted, Path: path}, nil) {
			return errStopped
		}
	}
	return nil
}

// readResult is the result of reading one znode.
type readResult struct {
	view tiers.View
	err  error
}

// read executes q against a state that is at least as recent as any state already reported to the
// consumer.
func (w *watch) read(ctx context.Context, q tiers.Query) (found readResult) {
	c := w.tier.Contract(q.Path)
	if c.ReplicatedZxids && c.Generation == w.generation {
		w.mu.Lock()
		q.AtLeast, q.Prefix = w.seen, w.recent
		w.mu.Unlock()
	}
	found.view, found.err = w.tier.Read(ctx, q)
	z := found.view.Zxid
	if c.ReplicatedZxids && z > 0 && (found.err == nil || errors.Is(found.err, tiers.ErrNoNode)) {
		w.mu.Lock()
		w.seen, w.recent = max(w.seen, z), w.recent || c.Linearizable
		w.mu.Unlock()
	}
	return found
}
