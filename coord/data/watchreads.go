package data

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// This file serves a watch that has no change feed. A tiers.Watcher collects the paths that have
// changed, and the watch reads each of them separately.

// startReading sets the watcher, and schedules a full scan. It must precede the first read, so that
// no change is missed in between.
func (w *watch) startReading() error {
	if w.reading {
		return nil
	}
	if err := w.tier.AddWatch(w.top, tiers.ScopeRecursive, w.changes); err != nil {
		return err
	}
	w.reading = true
	w.changes.restore(true, nil)
	return nil
}

// stopReading removes the watcher, if it is set.
func (w *watch) stopReading() {
	if !w.reading {
		return
	}
	w.reading = false
	w.tier.Unwatch(w.changes, "", tiers.ScopeAny)
	clear(w.hidden)
	w.poller.setPaths(nil)
}

// yieldReads yields the pending changes as one group. An error also ends the group, unless that is
// the initial state.
func (w *watch) yieldReads(ctx context.Context) error {
	if err := w.startReading(); err != nil {
		return err
	}
	fresh := w.poller.confirmed() // before the changes, which then include all earlier writes
	err := w.reload(ctx)
	switch {
	case errors.Is(err, errStopped), err != nil && !w.complete:
		return err
	case ctx.Err() != nil:
		return ctxerr.Of(ctx)
	}
	if err := w.endGroup(false, 0); err != nil {
		return err
	}
	if err == nil {
		w.reportFresh(fresh)
		w.pollFreshness(ctx)
	}
	return err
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
	if w.onFresh != nil {
		w.tierPaths = make(map[string]string)
	}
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
	if w.remember(path, &found.view.Stat) {
		err = w.send(presentEvent(path, &found.view))
	}
	return found.view.Stat.NumChildren, err
}

// emitDeleted yields a Deleted event for each path, children before parents.
func (w *watch) emitDeleted(paths []string) error {
	slices.Sort(paths)
	for _, path := range slices.Backward(paths) {
		delete(w.known, path)
		if err := w.send(Event{Kind: Deleted, Path: path}); err != nil {
			return err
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
	w.mu.Lock()
	if c.ReplicatedZxids && c.Generation == w.generation {
		q.AtLeast, q.Prefix = w.seen, w.recent
	}
	if w.tierPaths != nil {
		w.tierPaths[c.Tier] = q.Path
	}
	w.mu.Unlock()
	found.view, found.err = w.tier.Read(ctx, q)
	z := found.view.Zxid
	if c.ReplicatedZxids && z > 0 && (found.err == nil || errors.Is(found.err, tiers.ErrNoNode)) {
		w.mu.Lock()
		w.seen, w.recent = max(w.seen, z), w.recent || c.Linearizable
		w.mu.Unlock()
	}
	return found
}
