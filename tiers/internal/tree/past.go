package tree

import (
	"container/heap"
	"slices"
)

// past is what is kept of a path at one moment: its present version and the former ones. It never
// changes, but for weight.
type pathHistory struct {
	current revision
	old     []packedRevision // the oldest first
	bytes   int64            // that it takes, about
	weight  *weights         // shared by all snapshots of the path's history
}

const (
	pastBytes   = 300 // that a past takes besides what is counted
	formerBytes = 32  // that a former version takes besides its own length
)

// replaced is when another version took the place of old[i].
func (p *pathHistory) replaced(i int) int64 {
	if i++; i < len(p.old) {
		return p.old[i].at()
	}
	return p.current.at
}

// overdue is how many former versions a rule does not keep any more at a time, in milliseconds
// since the Unix epoch.
func (p *pathHistory) overdue(r *HistoryRule, at int64) int {
	n := max(0, len(p.old)-r.Versions)
	for r.Age > 0 && n < len(p.old) && p.replaced(n) < at-r.Age.Milliseconds() {
		n++
	}
	return n
}

// pasts has the pasts of paths. It is a part of content, and guarded by Tree.mu like that.
type historyStore struct {
	history *History // as it was set; nil: never
	rules   []HistoryRule
	all     *table[string, *pathHistory]

	// What follows from the above.
	bySize   sizeHeap
	live     usageTree // histories of existing znodes
	deleted  usageTree // histories of deleted znodes
	bytes    int64
	versions int // former ones
	differ   differ
}

func newPasts() historyStore {
	return historyStore{all: newTable[string, *pathHistory](hashString), live: usageTree{}, deleted: usageTree{}}
}

// put makes p the past of a path. p has its bytes.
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

// shorten forgets the n oldest versions of a path, and all of it if nothing is left that could be
// read.
func (s *historyStore) shorten(path string, p *pathHistory, n int) {
	if n == len(p.old) && p.current.deleted {
		s.remove(path)
		return
	}
	q := &pathHistory{current: p.current, old: slices.Clone(p.old[n:]), bytes: p.bytes}
	for _, f := range p.old[:n] {
		q.bytes -= int64(len(f)) + formerBytes
	}
	s.put(path, q)
}

// fit evicts versions until the histories fit their budget.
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

// tend forgets what the rules don't keep at a time.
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

// tendEvery is the time after which the next shard is tended, in milliseconds: all of them in about
// an hour.
const pruneInterval = 15_000

// pass tends the shards whose turn comes between two times.
func (s *historyStore) pruneDue(was, now int64) {
	first, last := was/pruneInterval+1, now/pruneInterval
	for i := max(first, last-shards+1); i <= last; i++ {
		s.pruneShard(int(i%shards), now)
	}
}

// weights holds the heap entries of one path.
type weights struct {
	global weight // in pasts.heaviest
	local  weight // in its directory of a usageTree
}

// weight is the place of a past in heaviest.
type weight struct {
	path  string
	bytes int64
	at    int
}

// heaviest is a heap with the past that takes the most at its top. Which that is follows from the
// state alone.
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

// Push is for package heap, as Pop is.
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
