package discoveryhttp

import (
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
)

// replacedWindow is how long after a change a client that presents the service's previous content
// hash is assumed to be behind. After that, the client may have received the hash from a member
// with a different view.
const replacedWindow = 2 * time.Second

// viewKey identifies a view in caches.
type viewKey struct{ service, selection string }

// indexCache holds the latest content hash of each view, so that concurrent requests compute it
// only once. The zero value is ready to use.
type indexCache struct {
	mu    sync.Mutex
	views map[viewKey]*indexEntry // at most maxServices
}

type indexEntry struct {
	mu     sync.Mutex
	number uint64 // Set.Number of the set that state describes
	state  indexState
}

// indexState holds the current and the previous content hash of a service.
type indexState struct {
	index, previous uint64
	replacedAt      time.Time
}

// justReplaced reports whether the given content hash was the service's current one until a moment
// ago, which means that a client that presents it is behind.
func (s indexState) justReplaced(index uint64) bool {
	return index == s.previous && time.Since(s.replacedAt) < replacedWindow
}

// lookup returns the content hash of a view's instances, from the cache if possible.
func (c *indexCache) lookup(v servicejson.View, set *discovery.Set) indexState {
	key := viewKey{v.Service, v.Selection.String()}
	c.mu.Lock()
	e := c.views[key]
	if e == nil {
		if c.views == nil || len(c.views) >= maxServices {
			c.views = make(map[viewKey]*indexEntry)
		}
		e = new(indexEntry)
		c.views[key] = e
	}
	c.mu.Unlock()

	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case set.Number() < e.number: // a slow request must not replace a newer entry
		return indexState{index: v.Index(set)}
	case set.Number() > e.number:
		e.number = set.Number()
		if index := v.Index(set); index != e.state.index {
			e.state = indexState{index: index, previous: e.state.index, replacedAt: time.Now()}
		}
	}
	return e.state
}
