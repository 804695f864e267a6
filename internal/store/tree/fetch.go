package tree

import (
	"runtime"

	"github.com/strata-coord/strata/tiers"
)

const (
	// prefetchThreshold is the number of znodes below which a tree stays in the CPU cache.
	prefetchThreshold = 1 << 10
	// MaxPrefetch is the maximum number of paths in one call of Prefetch.
	MaxPrefetch = MaxRun
	// minPrefetch is the smallest number of paths for which prefetching znodes into the CPU cache
	// is worthwhile.
	minPrefetch = 4
)

// prefetchRun loads the znodes that txns will change into the CPU cache, and may store their
// locations in hints. The caller must hold Tree.mu.
func (c *content) prefetchRun(txns []tiers.Txn, hints *[MaxPrefetch]hint) {
	if len(txns) < minPrefetch {
		return
	}
	var paths [MaxRun]string
	for i := range txns {
		paths[i] = txns[i].Ops[0].Path
	}
	c.prefetch(paths[:len(txns)], hints)
}

// Prefetch loads the znodes at up to MaxPrefetch paths into the CPU cache, ahead of reading them.
func (t *Tree) Prefetch(paths []string) {
	if len(paths) >= minPrefetch {
		t.mu.RLock()
		defer t.mu.RUnlock()
		t.prefetch(paths, new([MaxPrefetch]hint))
	}
}

// prefetch performs the dependent loads of a lookup in separate passes over all paths, so that the
// cache misses of each pass overlap.
func (c *content) prefetch(paths []string, hints *[MaxPrefetch]hint) {
	if len(paths) < minPrefetch || c.znodes.packed.size < prefetchThreshold {
		return
	}
	var buf [MaxPrefetch]struct {
		shard *shard[string, packed]
		mark  uint32
		entry *entry[string, packed]
	}
	lookups, sum := buf[:len(paths)], 0
	for i, path := range paths {
		hints[i].shard = uint32(c.znodes.packed.shard(path))
		lookups[i].shard, lookups[i].mark = &c.znodes.packed.live[hints[i].shard], c.znodes.packed.mark(path)
	}
	for _, l := range lookups {
		if len(l.shard.marks) > 0 {
			home := l.shard.home(l.mark)
			sum += int(l.shard.marks[home]) + len(l.shard.entries[home].key)
		}
	}
	for i, l := range lookups {
		lookups[i].entry, hints[i].slot = l.shard.probableEntry(l.mark)
	}
	for _, l := range lookups {
		if e := l.entry; e != nil && len(e.value) > 0 {
			sum += e.value.touch() + int(e.key[len(e.key)-1])
		}
	}
	runtime.KeepAlive(sum)
}

// probableEntry returns the first hash table entry with the given partial hash, or nil. It compares
// no keys, so the entry may belong to another key, which is good enough for prefetching.
func (s *shard[K, V]) probableEntry(mark uint32) (_ *entry[K, V], slot uint32) {
	for i := s.home(mark); i < len(s.marks) && s.marks[i] != 0; i++ {
		if s.marks[i] == mark {
			return &s.entries[i], uint32(i)
		}
	}
	return nil, 0
}
