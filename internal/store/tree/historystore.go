package tree

import (
	"container/heap"
	"slices"
)

// pathHistory holds the current and the retained previous versions of one path. It is immutable,
// except for the value that weight points to.
type pathHistory struct {
	current revision
	old     []*former // previous versions, oldest first
	bytes   int64     // approximate memory use
	weight  *weights  // shared by the path's successive pathHistory values
}

const (
	pastBytes   = 300 // fixed memory overhead of a pathHistory
	formerBytes = 32  // fixed memory overhead of a previous version
)

// replaced returns the time at which version old[i] was replaced by the next one.
func (p *pathHistory) replaced(i int) int64 {
	i++
	if i < len(p.old) {
		return p.old[i].encoded.at()
	}
	return p.current.at
}

// overdue returns how many of the oldest versions exceed the count or age limit of the retention
// rule r, at the given time in Unix milliseconds.
func (p *pathHistory) overdue(r *HistoryRule, at int64) int {
	n := max(0, len(p.old)-r.Versions)
	for r.Age > 0 && n < len(p.old) && p.replaced(n) < at-r.Age.Milliseconds() {
		n++
	}
	return n
}

// historyStore holds the version histories of all paths. It is part of content and guarded by
// Tree.mu.
type historyStore struct {
	history *History // the configuration as it was set; nil if it never was
	rules   []HistoryRule
	all     *table[string, *pathHistory]

	// The following fields are derived from the fields above.
	bySize   sizeHeap
	live     usageTree // histories of existing znodes
	deleted  usageTree // histories of deleted znodes
	bytes    int64
	versions int // number of previous versions
	differ   differ
}

func newPasts() historyStore {
	return historyStore{
		all: newTable[string, *pathHistory](hashString), live: usageTree{}, deleted: usageTree{},
	}
}

// put sets the history of path and updates the memory accounting. p.bytes must already be set.
func (s *historyStore) put(path string, p *pathHistory) {
	if old, had := s.all.put(path, p); had {
		p.weight = old.weight
		s.bytes -= old.bytes
		s.versions -= len(old.old)
		p.weight.global.bytes = p.bytes
		heap.Fix(&s.bySize, p.weight.global.at)
		if old.current.deleted != p.current.deleted {
			s.usageOf(old).resize(&p.weight.local, 0)
			s.usageOf(p).insert(&p.weight.local)
		}
	} else {
		p.weight = &weights{global: weight{path: path, bytes: p.bytes}, local: weight{path: path}}
		heap.Push(&s.bySize, &p.weight.global)
		s.usageOf(p).insert(&p.weight.local)
	}
	s.usageOf(p).resize(&p.weight.local, p.bytes)
	s.bytes += p.bytes
	s.versions += len(p.old)
}

func (s *historyStore) remove(path string) {
	if old, had := s.all.remove(path); had {
		heap.Remove(&s.bySize, old.weight.global.at)
		s.usageOf(old).resize(&old.weight.local, 0)
		s.bytes -= old.bytes
		s.versions -= len(old.old)
	}
}

// shorten discards the n oldest versions of a path. It removes the whole history if the znode is
// deleted and no previous version remains.
func (s *historyStore) shorten(path string, p *pathHistory, n int) {
	if n == len(p.old) && p.current.deleted {
		s.remove(path)
		return
	}
	q := &pathHistory{current: p.current, old: slices.Clone(p.old[n:]), bytes: p.bytes}
	for _, f := range p.old[:n] {
		q.bytes -= f.bytes()
	}
	s.put(path, q)
}

// evict discards versions until the histories fit their memory budget.
func (s *historyStore) evict(level Level) {
	for len(s.bySize) > 0 && s.bytes > s.history.Room {
		path := s.victim(level)
		if p, _ := s.all.get(path); len(p.old) == 0 {
			s.remove(path)
		} else {
			s.shorten(path, p, 1+len(p.old)/16)
		}
	}
}

// prune discards all previous versions of znodes that the retention rules or the memory budget do
// not allow at the given time.
func (s *historyStore) prune(at int64, level Level) {
	for i := range shards {
		s.pruneShard(i, at)
	}
	s.evict(level)
}

func (s *historyStore) pruneShard(i int, at int64) {
	type due struct {
		path string
		past *pathHistory
		n    int
	}
	var dues []due
	s.all.eachInShard(i, func(path string, p *pathHistory) {
		r := s.rule(path)
		if r == nil {
			dues = append(dues, due{path, nil, 0})
		} else if n := p.overdue(r, at); n > 0 {
			dues = append(dues, due{path, p, n})
		}
	})
	for _, x := range dues {
		if x.past == nil {
			s.remove(x.path)
		} else {
			s.shorten(x.path, x.past, x.n)
		}
	}
}

// pruneInterval is the time in milliseconds between two passes that discard expired znode versions.
// Each pass covers one shard of the history table, and a full cycle takes about an hour.
const pruneInterval = 15_000

// pruneDue discards expired znode versions from the shards whose turn has come since the tree's
// clock last advanced.
func (s *historyStore) pruneDue(was, now int64) {
	first, last := was/pruneInterval+1, now/pruneInterval
	for i := max(first, last-shards+1); i <= last; i++ {
		s.pruneShard(int(i%shards), now)
	}
}

// weights holds the entries of one path in the two heaps that choose which version history to
// evict.
type weights struct {
	global weight // entry in historyStore.bySize
	local  weight // entry in its directory of a usageTree
}

// weight is the memory used by the version histories of a path or directory, as an element of a
// sizeHeap. It stores its own index in that heap.
type weight struct {
	path  string
	bytes int64
	at    int
}

// sizeHeap is a max-heap of histories by memory use. Ties are broken by path, so the top element is
// the same on every member.
type sizeHeap []*weight

func (h sizeHeap) Len() int { return len(h) }
func (h sizeHeap) Less(i, j int) bool {
	if h[i].bytes != h[j].bytes {
		return h[i].bytes > h[j].bytes
	}
	return h[i].path < h[j].path
}

func (h sizeHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].at, h[j].at = i, j
}

// Push implements heap.Interface.
func (h *sizeHeap) Push(x any) {
	k := x.(*weight)
	k.at = len(*h)
	*h = append(*h, k)
}

func (h *sizeHeap) Pop() any {
	last := len(*h) - 1
	k := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return k
}
