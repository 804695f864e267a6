package tree

import (
	"hash/maphash"
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/locknames"
)

// children is the set of a znode's child names, with a lazily built sorted list. Adding a child
// takes constant time regardless of the set's size, and each sorted list is built by merging the
// changes into the previous one.
//
// All successive states of a znode share one children value. Snapshots do not store it; a restore
// rebuilds it from the paths.
type children struct {
	names names     // guarded by Tree.mu
	up    *children // the parent's child set, or nil for the root; constant
	below int       // number of descendants at any depth; guarded by Tree.mu
	bytes int64     // total data size of the descendants; guarded by Tree.mu

	// census counts the lock contenders among the names. It is maintained at every feature level,
	// so that it is complete when the cluster reaches Level8. It is guarded by Tree.mu.
	census locknames.Census

	// sorted caches the sorted names, and is nil after a change. Readers set it while holding
	// Tree.mu for reading.
	sorted atomic.Pointer[[]string]

	// mu serializes readers that build the sorted list or the queue. The apply goroutine excludes
	// them by holding Tree.mu.
	mu      sync.Mutex
	queue   *queue   // nil until it is needed, and while there are no children
	last    []string // the most recently built sorted list
	added   []string // added since the last sort; may include duplicates and removed names
	removed int      // total length of the paths that were removed since the last sort
}

func newChildren(up *children, seed maphash.Seed) *children {
	return &children{names: names{seed: seed}, up: up}
}

// count adds n znodes and the given data size, which may be negative, to the totals of c and all of
// its ancestors.
func (c *children) count(n int, bytes int64) {
	for ; c != nil; c = c.up {
		c.below += n
		c.bytes += bytes
	}
}

// descendants returns the number and total data size of the znode's descendants.
func (c *children) descendants() (n int, bytes int64) {
	if c == nil {
		return 0, 0
	}
	return c.below, c.bytes
}

func (c *children) add(name string, bytes int64) {
	c.names.put(name)
	c.census.Add(name)
	c.count(1, bytes)
	c.sorted.Store(nil)
	if c.queue != nil {
		c.queue.add(name)
	}
	switch {
	case c.last == nil:
	case len(c.added) > len(c.last)/2+16:
		// Many children were added since the last listing. Stop tracking additions, and sort all
		// names from scratch at the next listing.
		c.last, c.added, c.removed = nil, nil, 0
	default:
		c.added = append(c.added, name)
	}
}

// maxStaleBytes is the number of bytes per child that the last sorted list may retain of the paths
// of removed children.
const maxStaleBytes = 64

// remove deletes a child. Its name shares the memory of a path of length pathLen.
func (c *children) remove(name string, pathLen int, bytes int64) {
	c.names.drop(name)
	c.census.Remove(name)
	c.count(-1, -bytes)
	c.sorted.Store(nil)
	if c.last != nil {
		c.removed += pathLen
	}
	if c.removed > maxStaleBytes*c.len() {
		c.last, c.added, c.removed = nil, nil, 0
	}
	if c.queue == nil {
		return
	}
	if c.len() == 0 {
		c.queue = nil
	} else {
		c.queue.remove(name)
	}
}

func (c *children) has(name string) bool { return c != nil && c.names.has(name) }

// all iterates over the child names in no particular order.
func (c *children) all() iter.Seq[string] {
	if c == nil {
		return func(func(string) bool) {}
	}
	return c.names.all()
}

func (c *children) len() int {
	if c == nil {
		return 0
	}
	return c.names.size
}

// list returns the sorted child names. The slice is immutable. The caller must hold Tree.mu at
// least for reading.
func (c *children) list() []string {
	if c == nil {
		return nil
	}
	if l := c.sorted.Load(); l != nil {
		return *l
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := c.sorted.Load(); l != nil {
		return *l
	}
	var l []string
	if c.last == nil {
		l = slices.AppendSeq(make([]string, 0, c.names.size), c.names.all())
		slices.Sort(l)
	} else {
		l = c.merge()
	}
	c.last, c.added, c.removed = l, nil, 0
	c.sorted.Store(&l)
	return l
}

// merge builds the sorted list from the previous one and the names added and removed since.
func (c *children) merge() []string {
	slices.Sort(c.added)
	l := make([]string, 0, c.names.size)
	put := func(name string, check bool) {
		if check && !c.names.has(name) {
			return
		}
		if n := len(l); n == 0 || l[n-1] != name {
			l = append(l, name)
		}
	}
	old, added := c.last, c.added
	for len(old) > 0 || len(added) > 0 {
		if len(added) == 0 || (len(old) > 0 && old[0] <= added[0]) {
			put(old[0], c.removed > 0)
			old = old[1:]
		} else {
			put(added[0], true)
			added = added[1:]
		}
	}
	return l
}
