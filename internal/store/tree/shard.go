package tree

import (
	"cmp"
	"hash/maphash"
	"iter"
)

// shard is an open-addressing hash map with linear probing. It uses less memory than Go's map,
// which can be more than half empty, because it fills to 7/8 and grows by only a quarter. That
// matters for trees with millions of paths.
type shard[K cmp.Ordered, V any] struct {
	// marks holds a partial hash of the key in each slot, or 0 if the slot is free. The mark
	// determines the key's home slot.
	marks   []uint32
	entries []entry[K, V]
	size    int
}

func markOf[K comparable](seed maphash.Seed, k K) uint32 {
	return uint32(maphash.Comparable(seed, k)>>32) | 1
}

// home returns the slot at which probing starts for a key with the given partial hash.
func (s *shard[K, V]) home(mark uint32) int {
	return int(uint64(mark) * uint64(len(s.marks)) >> 32)
}

// find returns the slot that holds k or, if k is absent, the slot in which it would be inserted.
func (s *shard[K, V]) find(mark uint32, k K) (at int, found bool) {
	if len(s.marks) == 0 {
		return 0, false
	}
	for i := s.home(mark); ; {
		switch m := s.marks[i]; {
		case m == 0:
			return i, false
		case m == mark && s.entries[i].key == k:
			return i, true
		}
		i++
		if i == len(s.marks) {
			i = 0
		}
	}
}

// add inserts a new key at the slot that find returned.
func (s *shard[K, V]) add(at int, mark uint32, k K, v V) {
	if s.size >= len(s.marks)/8*7 {
		s.resize(len(s.marks) + len(s.marks)/4)
		at, _ = s.find(mark, k)
	}
	s.marks[at], s.entries[at] = mark, entry[K, V]{v, k}
	s.size++
}

// collect appends a new key without assigning it a slot, for bulk loading. Lookups do not work
// until rehash is called.
func (s *shard[K, V]) collect(mark uint32, k K, v V) {
	s.marks, s.entries = append(s.marks, mark), append(s.entries, entry[K, V]{v, k})
	s.size++
}

// rehash assigns slots to all entries and reserves capacity for at least n.
func (s *shard[K, V]) rehash(n int) { s.resize(max(n, s.size)/7*8 + 8) }

func (s *shard[K, V]) resize(n int) {
	old := *s
	n = max(8, (n+7)&^7)
	s.marks, s.entries = make([]uint32, n), make([]entry[K, V], n)
	for i, mark := range old.marks {
		if mark == 0 {
			continue
		}
		at := s.home(mark)
		for s.marks[at] != 0 {
			at++
			if at == n {
				at = 0
			}
		}
		s.marks[at], s.entries[at] = mark, old.entries[i]
	}
}

// minShrinkSlots is the size above which a shard shrinks after deletes, so that they free memory.
const minShrinkSlots = 64

// remove frees a slot of the hash table. It shifts later entries back where necessary, so that
// linear probing still finds them.
func (s *shard[K, V]) remove(gap int) {
	n := len(s.marks)
	for i := gap; ; {
		i++
		if i == n {
			i = 0
		}
		if s.marks[i] == 0 {
			break
		}
		if home := s.home(s.marks[i]); (i-home+n)%n >= (i-gap+n)%n {
			s.marks[gap], s.entries[gap] = s.marks[i], s.entries[i]
			gap = i
		}
	}
	s.marks[gap], s.entries[gap] = 0, entry[K, V]{}
	s.size--
	if n > minShrinkSlots && s.size < n/4 {
		s.rehash(2 * s.size)
	}
}

// names is a hash set of child names.
type names struct {
	seed maphash.Seed
	shard[string, struct{}]
}

func (n *names) has(name string) bool {
	_, there := n.find(markOf(n.seed, name), name)
	return there
}

func (n *names) put(name string) {
	mark := markOf(n.seed, name)
	if at, there := n.find(mark, name); !there {
		n.add(at, mark, name, struct{}{})
	}
}

func (n *names) drop(name string) {
	if at, there := n.find(markOf(n.seed, name), name); there {
		n.remove(at)
	}
}

// all iterates over the names in no particular order.
func (n *names) all() iter.Seq[string] {
	return func(yield func(string) bool) {
		for i, mark := range n.marks {
			if mark != 0 && !yield(n.entries[i].key) {
				return
			}
		}
	}
}
