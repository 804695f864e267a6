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
	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

// Kind says what an [Event] tells.
type Kind uint8

const (
	Present  Kind = iota + 1 // the znode is there, with this value
	Deleted                  // it was there, and is gone
	Complete                 // once: all that was there when the Watch began has been told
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

// Event is the state of a znode.
type Event struct {
	Kind Kind
	Path string // of Complete: that of the Watch
	// Value and Stat are those of a Present. The caller may change Value. It is nil, with a
	// Stat.DataLength, for a large value: use Get to read that.
	Value []byte
	Stat  tiers.Stat
	// Hidden is set in the Complete event. It is the number of znodes that were skipped because
	// their ACLs deny reading, not counting their descendants.
	Hidden int
}

// Watch yields the znode and its children as they are, and then the changes, until ctx ends or the
// loop is left. With [Recursive], it does so for all that is below the znode. The znode need not
// exist.
//
// A reader that is slower than the changes gets the latest state of each znode, and misses none:
// steps in between are skipped, and a znode that came and went meanwhile is not told. Parents come
// before their children, and go after them. There is no order otherwise.
//
// Descendants that the caller may not read are skipped with their subtrees: see Event.Hidden. A
// znode that becomes unreadable is not reported as deleted. If path itself is unreadable, Watch
// fails with tiers.ErrNoAuth.
//
// It waits through elections, reconnections and the loss of the majority. Any other error is
// yielded last. It remembers the paths that it has told, without their values.
func Watch(ctx context.Context, t Tree, path string, opts ...Option) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		if err := check("watch", path); err != nil {
			yield(Event{}, err)
			return
		}
		deep := optionsOf(opts).recursive
		w := &watch{
			tier: t.Tier(), top: path, deep: deep, yield: yield, known: make(map[string]version),
			changes: newChanges(path, deep), hidden: make(map[string]bool),
		}
		defer w.tier.Unwatch(w.changes, "", tiers.ScopeAny)
		// The watch comes before the first read, so that a change in between is read again.
		err := w.tier.AddWatch(path, tiers.ScopeRecursive, w.changes)
		if err == nil {
			err = w.follow(ctx)
		}
		if err != nil && !errors.Is(err, errLeft) && ctx.Err() == nil {
			yield(Event{}, failure("watch", path, err))
		}
	}
}

// errLeft says that the reader has left its loop: yield must not be called again.
var errLeft = errors.New("the loop was left")

// watch is a Watch under way. Where nothing else is said, it belongs to the reader's goroutine.
type watch struct {
	tier    tiers.Tier
	top     string
	deep    bool
	yield   func(Event, error) bool
	changes *changes

	known map[string]version // what the reader knows to exist
	round uint32             // number of the last look at everything; from 1

	hidden map[string]bool // paths whose last read was denied

	generation uint32 // tiers.Contract.Generation of seen

	mu sync.Mutex
	// seen is the latest state of the replicated tree that a read has shown. No later read may show
	// an earlier one, at whatever member. Guarded by mu.
	seen tiers.Zxid
	// recent: seen has all that was acknowledged before the last look at everything began. Then any
	// member's copy that has reached seen will do, and the majority need not be asked for each
	// znode. Guarded by mu.
	recent bool
}

// version tells the states of a znode apart.
type version struct {
	czxid, mzxid tiers.Zxid
	data         int32
	generation   uint32
	round        uint32 // the last look at everything that has found it; 0: it is gone
}

// follow yields the current state and then each change, until ctx is done, the reader stops or a
// read fails permanently.
func (w *watch) follow(ctx context.Context) error {
	complete := false
	loop := notify.Loop{Wake: w.changes.wake, Retryable: steps.Retryable}
	return loop.Run(ctx, func() (bool, error) {
		if err := w.reload(ctx); err != nil || complete || ctx.Err() != nil {
			return false, err
		}
		complete = true
		if !w.yield(Event{Kind: Complete, Path: w.top, Hidden: len(w.hidden)}, nil) {
			return true, errLeft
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
		err = w.everything(ctx)
	} else {
		err = w.these(ctx, paths)
	}
	if steps.Retryable(err) {
		w.changes.giveBack(all, paths)
	}
	return err
}

// everything tells what has changed anywhere.
func (w *watch) everything(ctx context.Context) error {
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
	if err := w.these(ctx, unlisted); err != nil {
		return err
	}
	return w.deleted(gone)
}

// descend tells what has changed at path and below it.
func (w *watch) descend(ctx context.Context, path string) error {
	children, err := w.tell(path, w.look(ctx, path))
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
	return w.each(ctx, paths, func(path string, children int32) error {
		if children == 0 || !w.deep {
			return nil
		}
		return w.descendBelow(ctx, path)
	})
}

// these tells what has changed at these paths. Their events may come before those of the znodes
// above them, of which the reader hears first.
func (w *watch) these(ctx context.Context, paths map[string]struct{}) error {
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
	err := w.each(ctx, slices.Sorted(maps.Keys(paths)), func(path string, _ int32) error {
		if v, ok := w.known[path]; ok && v.round == 0 {
			gone = append(gone, path)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return w.deleted(gone)
}

// readsAtOnce is the number of znodes that are read together: at the far end of a connection, one
// by one would take a round trip for each. Their values are in memory meanwhile.
const readsAtOnce = 32

// each looks at the paths, tells of each what has changed, and then calls f with the number of its
// children.
func (w *watch) each(
	ctx context.Context, paths []string, f func(path string, children int32) error,
) error {
	for some := range slices.Chunk(paths, readsAtOnce) {
		found := make([]answer, len(some))
		var all sync.WaitGroup
		for i, path := range some[1:] {
			all.Go(func() { found[i+1] = w.look(ctx, path) })
		}
		found[0] = w.look(ctx, some[0])
		all.Wait()
		for i, path := range some {
			children, err := w.tell(path, found[i])
			found[i] = answer{}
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

// look reads the znode at path.
func (w *watch) look(ctx context.Context, path string) answer {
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

// tell yields the znode at path if it is new or has changed, and returns the number of its
// children. If it is gone, that is only marked in known, as children go before their parent.
func (w *watch) tell(path string, found answer) (children int32, err error) {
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
		return 0, errLeft
	}
	return stat.NumChildren, nil
}

// deleted tells that znodes are gone, children first.
func (w *watch) deleted(paths []string) error {
	slices.Sort(paths)
	for _, path := range slices.Backward(paths) {
		delete(w.known, path)
		if !w.yield(Event{Kind: Deleted, Path: path}, nil) {
			return errLeft
		}
	}
	return nil
}

// answer is what a read has found.
type answer struct {
	view tiers.View
	err  error
}

// read answers q from a state that is no older than what the reader has been told.
func (w *watch) read(ctx context.Context, q tiers.Query) (found answer) {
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
