package mirror

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// maxRecentMisses is the maximum number of cache misses that are remembered.
const maxRecentMisses = 1024

// candidateRoots returns the roots of the subtrees that could be cached on demand to serve path,
// largest first. The first is the ancestor directly below the route's prefix, such as a service's
// directory. It returns none for paths that are not cached on demand, such as chunks of large
// values, which have their own cache.
//
// With a disk cache, a read of a route's prefix caches the whole route. If only a relay is
// reachable, the only root is path itself, because the relay may have nothing larger.
func (t *Tier) candidateRoots(path string) (all []string) {
	if t.room < 0 || t.up.Contract(path).Linearizable || tiers.AtOrBelow(path, tiers.PiecesPath) {
		return nil
	}
	if t.up.FeedsOnly() && len(path) <= maxRootBytes {
		return []string{path}
	}
	for _, prefix := range t.up.Prefixes() {
		if !tiers.AtOrBelow(path, prefix) {
			continue
		}
		if path == prefix && t.disk != nil {
			return []string{path}
		}
		for end := len(strings.TrimSuffix(prefix, "/")); end < len(path); {
			next := strings.IndexByte(path[end+1:], '/')
			if next < 0 {
				next = len(path) - end - 1
			}
			end += 1 + next
			if end > maxRootBytes {
				break
			}
			if end > 1 {
				all = append(all, path[:end])
			}
		}
		break
	}
	return all
}

// stored returns the root of the most recent subtree on disk that contains path and can still be
// cached. ok is false if there is none.
func (t *Tier) stored(path string) (top string, ok bool) {
	tops := t.candidateRoots(path)
	if len(tops) == 0 || t.disk == nil {
		return "", false
	}
	// Consider every ancestor too, because a larger subtree may have been cached explicitly.
	for top := tops[0]; top != "/"; tops = append(tops, top) {
		top = tiers.ParentPath(top)
	}
	return t.disk.Latest(slices.DeleteFunc(tops, t.up.containsRoute))
}

// use returns the cached subtree that contains path, and starts caching one if possible. It returns
// nil if path cannot be cached.
func (t *Tier) use(path string) *Copy {
	t.coalesce(path)
	if c := t.findOrLoad(path); c != nil {
		return c
	}
	tops := t.candidateRoots(path)
	if top, ok := t.stored(path); ok {
		tops = append([]string{top}, tops...) // it may have grown too large
	}
	for _, top := range tops {
		if c := t.mirror.use(top); c != nil {
			return c
		}
	}
	return nil
}

// recordMisses calls recordMiss for each path that q reads.
func (t *Tier) recordMisses(q *tiers.Query) {
	if q.Want != tiers.WantParts {
		t.recordMiss(q.Path, q.Watch != nil)
	}
	for _, p := range q.Parts {
		t.recordMiss(p.Path, false)
	}
}

// recordMiss handles a read that the cache could not serve. A subtree starts being cached on its
// second recent miss, or on the first if the read sets a watch. With a disk cache, it is always
// cached on the first miss, because the process may need it after a restart.
//
// While no member is reachable, a read without a watch only loads a subtree from disk. Any other
// subtree could not be loaded, and reads of arbitrary paths would displace the saved ones.
func (t *Tier) recordMiss(path string, watches bool) {
	if c := t.mirror.find(path); c != nil {
		t.noteWanted(c, path)
		return
	}
	tops := t.candidateRoots(path)
	if len(tops) == 0 {
		return
	}
	if !watches && t.disk != nil && t.up.Cut() {
		if _, onDisk := t.stored(path); !onDisk {
			return
		}
	}
	if !watches && t.disk == nil {
		now := time.Now()
		t.mu.Lock()
		last, again := t.recentMisses[tops[0]]
		if len(t.recentMisses) >= maxRecentMisses {
			clear(t.recentMisses)
		}
		t.recentMisses[strings.Clone(tops[0])] = now
		t.mu.Unlock()
		if !again || now.Sub(last) > idleTime {
			return
		}
	}
	if c := t.use(path); c != nil {
		t.noteWanted(c, path)
	}
}

// prepare waits until path is cached and the cache reflects all changes that this process has
// already observed. The second wait is limited to writeBarrierTimeout, after which prepare succeeds
// anyway. It returns false if the total wait exceeds initialLoadTimeout or path cannot be cached.
func (t *Tier) prepare(ctx context.Context, path string) bool {
	c := t.use(path)
	if c == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, initialLoadTimeout)
	defer cancel()
	if !c.Wait(ctx) {
		if !c.coalesced && !t.up.FeedsOnly() || c.path == path {
			return false
		}
		if c = t.mirror.split(path); c == nil || !c.Wait(ctx) {
			return false
		}
	} else if c.coalesced && c.mayHide(path) && t.up.online() {
		// Cache path by itself, which reveals whether the znode does not exist or is only hidden
		// from this process by an ACL.
		if c = t.mirror.useSeparately(path); c == nil || !c.Wait(ctx) {
			return false
		}
	}
	return c.catchUp(ctx)
}

// AddWatch sets the watch in the cache if the cache covers it and provides the ordering and the
// permissions that the watcher needs. Otherwise it sets the watch on the member.
func (t *Tier) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	if t.coversWatch(path, scope) && !t.needsMember(w, path, scope, identitiesOf(w)) {
		if t.prepare(context.Background(), path) && t.mirror.AddWatch(path, scope, w) {
			return nil
		}
	} else if t.coversWatch(path, scope) {
		t.recordMiss(path, true) // cache the path anyway, so that it stays readable offline
	}
	err := t.up.AddWatch(path, scope, w)
	if err == nil {
		t.observeArmed(w, path, scope)
	}
	return err
}

// coversWatch reports whether all paths that a watch covers can be cached.
func (t *Tier) coversWatch(path string, scope tiers.Scope) bool {
	if t.up.Contract(path).Linearizable || !tiers.ValidPath(path) {
		return false
	}
	return scope != tiers.ScopeRecursive || !t.up.spansRoutes(path)
}

// HasWatch reports whether w has the given watch, either in the cache or on the member.
func (t *Tier) HasWatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return t.mirror.hub.Has(path, scope, w) || t.up.HasWatch(w, path, scope)
}

// WatchesOf returns the number of watches that w has in the cache.
func (t *Tier) WatchesOf(w tiers.Watcher) int { return t.mirror.hub.Of(w) }

// Unwatch removes matching watches of w from both the cache and the member.
func (t *Tier) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	t.moving.RLock()
	defer t.moving.RUnlock()
	here := t.mirror.hub.Remove(path, scope, w)
	return t.up.Unwatch(w, path, scope) || here
}
