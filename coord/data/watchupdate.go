package data

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
)

// update holds the changes that take the consumer of a watch to one state of the subtree.
type update struct {
	changes    map[string]change // by path
	reset      bool              // changes has every znode that exists, and no deletions
	ready      bool              // the state has reached the follower's start point
	generation uint32            // the tiers.Contract.Generation of the state
	position   tiers.Zxid        // the zxid that the feed has reached; zero if unknown
	consistent bool              // the value for Event.Consistent
	zxid       tiers.Zxid        // the value for Event.Zxid
	fresh      time.Time         // the state includes every write acknowledged before this time
}

// change is the latest state of a znode in an update, or its deletion.
type change struct {
	*tiers.Change

	at      tiers.Zxid // orders the change among others
	created bool       // the znode did not exist before the update
}

// merge adds later changes to u. It keeps nothing of a znode that was created and deleted again, so
// u has at most the paths of the previous and the latest state.
func (u *update) merge(changes []change) {
	if u.changes == nil && len(changes) > 0 {
		u.changes = make(map[string]change, len(changes))
	}
	for _, c := range changes {
		if earlier, ok := u.changes[c.Path]; ok {
			c.created = earlier.created
		}
		if c.Deleted && c.created {
			delete(u.changes, c.Path)
		} else {
			u.changes[c.Path] = c
		}
	}
}

// mayApply reports whether u is at least as recent as the states that the watch has reported.
func (w *watch) mayApply(u *update) bool {
	if u.generation != w.generation {
		return u.generation > w.generation
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return u.position == 0 || u.position >= w.seen
}

// yieldUpdate yields the events of u as one group.
func (w *watch) yieldUpdate(ctx context.Context, u *update) error {
	w.mu.Lock()
	if u.generation != w.generation {
		w.generation, w.seen = u.generation, 0
	}
	if u.reset || len(u.changes) > 0 {
		w.seen = max(w.seen, u.position)
	}
	w.mu.Unlock()
	for _, c := range inEventOrder(w.rememberUpdate(u), w.top) {
		e := Event{Kind: Deleted, Path: c.Path}
		if !c.Deleted {
			e = presentEvent(c.Path, &tiers.View{Data: c.Data, Stat: c.Stat})
		}
		if err := ctxerr.Of(ctx); err != nil {
			return err
		}
		if err := w.send(e); err != nil {
			return err
		}
	}
	if err := ctxerr.Of(ctx); err != nil {
		return err
	}
	if err := w.endGroup(u.consistent, u.zxid); err != nil {
		return err
	}
	w.reportFresh(u.fresh)
	return nil
}

// rememberUpdate applies u to w.known, and returns the changes that require an event. It reuses
// u.changes.
func (w *watch) rememberUpdate(u *update) map[string]change {
	changes := u.changes
	if u.reset {
		if changes == nil {
			changes = make(map[string]change)
		}
		for path := range w.known {
			if _, exists := changes[path]; !exists {
				changes[path] = change{Change: &tiers.Change{Path: path, Deleted: true}, at: math.MaxInt64}
			}
		}
	}
	for path, c := range changes {
		if c.Deleted {
			delete(w.known, path)
		} else if !w.remember(path, &c.Stat) { // only its children or its ACL have changed
			delete(changes, path)
		}
	}
	return changes
}

// inEventOrder sorts the changes below top in the order of their writes, with two exceptions. A
// znode moves ahead of its descendants, and its deletion moves behind theirs. It modifies changes.
func inEventOrder(changes map[string]change, top string) []change {
	for path, c := range changes {
		for len(path) > len(top) {
			path = tiers.ParentPath(path)
			above, ok := changes[path]
			if !ok || above.Deleted != c.Deleted {
				continue
			}
			if c.Deleted && above.at < c.at || !c.Deleted && above.at > c.at {
				above.at = c.at
				changes[path] = above
			}
		}
	}
	sorted := make([]change, 0, len(changes))
	for _, c := range changes {
		sorted = append(sorted, c)
	}
	slices.SortFunc(sorted, compareChanges)
	return sorted
}

// compareChanges orders changes by zxid. Those of one zxid are ordered by path, and end with the
// deletions, in reverse.
func compareChanges(a, b change) int {
	switch {
	case a.at != b.at:
		return cmp.Compare(a.at, b.at)
	case a.Deleted && b.Deleted:
		return strings.Compare(b.Path, a.Path)
	case a.Deleted:
		return 1
	case b.Deleted:
		return -1
	}
	return strings.Compare(a.Path, b.Path)
}
