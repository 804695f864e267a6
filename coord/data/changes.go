package data

import (
	"maps"
	"strings"
	"sync"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

// fewChanges is the number of changed paths that are always remembered one by one.
const fewChanges = 4096

// changes collects what a Watch has to read again. It is the tiers.Watcher, so it must not block.
type changes struct {
	top   string
	below string // what the paths below top begin with
	deep  bool   // also those that are no children of top
	wake  notify.Signal

	mu    sync.Mutex
	all   bool                // everything, and paths is empty. Guarded by mu
	paths map[string]struct{} // guarded by mu
	most  int                 // how many paths are remembered one by one. Guarded by mu
}

func newChanges(top string, deep bool) *changes {
	return &changes{top: top, below: join(top, ""), deep: deep, wake: notify.NewSignal(), all: true,
		most: fewChanges}
}

// Notify implements tiers.Watcher. An event at the top may stand for any change: that is how a tier
// tells its watchers that they may have missed some.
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
	case ev.Path == c.top, len(c.paths) >= c.most:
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

// take empties c. From now on it remembers as many paths as are known: to read everything then
// costs no more than the events did.
func (c *changes) take(known int) (all bool, paths map[string]struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	all, paths = c.all, c.paths
	c.all, c.paths, c.most = false, nil, max(known, fewChanges)
	return all, paths
}

// giveBack undoes take.
func (c *changes) giveBack(all bool, paths map[string]struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all = c.all || all || len(c.paths)+len(paths) > c.most; c.all {
		c.paths = nil
		return
	}
	if c.paths == nil {
		c.paths = paths
		return
	}
	maps.Copy(c.paths, paths)
}
