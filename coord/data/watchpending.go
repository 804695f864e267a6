package data

import (
	"maps"
	"strings"
	"sync"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

// minTrackedPaths is the minimum number of changed paths that a watch tracks individually before it
// falls back to a full scan.
const minTrackedPaths = 4096

// changes collects the paths that a Watch must read again. It implements tiers.Watcher, so its
// methods must not block.
type changes struct {
	top   string
	below string // path prefix of the descendants of top
	deep  bool   // track all descendants, not only direct children
	wake  notify.Signal

	mu    sync.Mutex
	all   bool                // a full scan is needed and paths is unused; guarded by mu
	paths map[string]struct{} // guarded by mu
	limit int                 // maximum size of paths; guarded by mu
}

func newChanges(top string, deep bool) *changes {
	return &changes{top: top, below: join(top, ""), deep: deep, wake: notify.NewSignal(), all: true,
		limit: minTrackedPaths}
}

// Notify implements tiers.Watcher. An event for the watched path itself triggers a full scan,
// because tiers use such an event to signal that notifications may have been missed.
func (c *changes) Notify(ev tiers.Event) {
	if ev.Path != c.top {
		name, ok := strings.CutPrefix(ev.Path, c.below)
		if !ok || !c.deep && strings.Contains(name, "/") {
			return
		}
	}
	c.mu.Lock()
	switch {
	case c.all:
	case ev.Path == c.top, len(c.paths) >= c.limit:
		c.all, c.paths = true, nil
	default:
		if c.paths == nil {
			c.paths = make(map[string]struct{})
		}
		c.paths[ev.Path] = struct{}{}
	}
	c.mu.Unlock()
	c.wake.Set()
}

// take returns and clears the pending changes. It sets the tracking limit to the number of known
// znodes, so that a full scan never costs more than the events that triggered it.
func (c *changes) take(known int) (all bool, paths map[string]struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	all, paths = c.all, c.paths
	c.all, c.paths, c.limit = false, nil, max(known, minTrackedPaths)
	return all, paths
}

// restore puts back the changes that take returned, after a failed attempt to read them.
func (c *changes) restore(all bool, paths map[string]struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all = c.all || all || len(c.paths)+len(paths) > c.limit; c.all {
		c.paths = nil
		return
	}
	if c.paths == nil {
		c.paths = paths
		return
	}
	maps.Copy(c.paths, paths)
}
