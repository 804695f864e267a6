package tree

import (
	"cmp"
	"hash/maphash"
	"slices"
)

// shards is how many pieces a walk goes in: at a million entries a piece is four thousand, gathered
// in about 0.1 ms.
const shards = 256

// table is a map of immutable values whose state at one moment can be walked in pieces while it
// goes on changing. While a walk is on, the first change of an entry in a shard that the walk has
// yet to reach keeps the entry's old value aside; as values are never changed in place, that is a
// slice or a pointer. Beginning a walk is O(1).
//
// Callers synchronize: put and begin exclude everything; get, each and step may run beside each
// other, but one step at a time.
type table[K cmp.Ordered, V any] struct {
	// hash gives the shard: the same on every member, so that equal trees stream equal snapshots.
	hash func(K) uint32
	// seed is that of the places in a shard, which must not be known to clients: they choose the
	// keys.
	seed    maphash.Seed
	live    [shards]shard[K, V]
	undo    [shards]map[K]oldValue[V] // only while walking: how changed entries were
	walking bool
	bugs    bugInjector
	next    int // the first shard that the walk has yet to reach
	size    int
}

// was is an entry's value before a change.
type oldValue[V any] struct {
	value V
	there bool
}

// entry is a value that a walk comes by.
type entry[K cmp.Ordered, V any] struct {
	value V // first: a last field without a size would take room
	key   K
}

func newTable[K cmp.Ordered, V any](hash func(K) uint32) *table[K, V] {
	return &table[K, V]{hash: hash, seed: maphash.MakeSeed()}
}

// hashString mixes eight bytes at a time.
func hashString(s string) uint32 {
	const k = 0x9e3779b97f4a7c15
	h := uint64(len(s)) * k
	for ; len(s) >= 8; s = s[8:] {
		v := uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 |
			uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
		h = (h ^ v) * k
		h ^= h >> 32
	}
	var v uint64
	for i := range len(s) {
		v = v<<8 | uint64(s[i])
	}
	h = (h ^ v) * k
	return uint32(h >> 32)
}

// hashNumber spreads numbers that follow each other.
func hashNumber[K ~int64](k K) uint32 { return uint32(uint64(k) * 0x9e3779b97f4a7c15 >> 32) }

func (t *table[K, V]) shard(k K) int { return int(t.hash(k) % shards) }

func (t *table[K, V]) mark(k K) uint32 { return markOf(t.seed, k) }

// load puts a value for a key that may not be there yet, with its hashes. Best is a shard after the
// other: then each has its room from the beginning.
func (t *table[K, V]) load(hash, mark uint32, k K, v V) (fresh bool) {
	i := int(hash % shards)
	s := &t.live[i]
	if s.size == 0 && i > 0 {
		s.rehash(t.live[i-1].size * 17 / 16)
	}
	at, found := s.find(mark, k)
	if !found {
		s.add(at, mark, k, v)
		t.size++
	}
	return !found
}

// get returns the value of k.
func (t *table[K, V]) get(k K) (v V, ok bool) {
	s := &t.live[t.shard(k)]
	if i, ok := s.find(t.mark(k), k); ok {
		return s.entries[i].value, true
	}
	return v, false
}

// likely is the entry of k, or another one, or nil: it is found without a look at any key.
func (t *table[K, V]) probableEntry(k K) *entry[K, V] {
	s, mark := &t.live[t.shard(k)], t.mark(k)
	if len(s.marks) == 0 {
		return nil
	}
	for i := s.home(mark); i < len(s.marks) && s.marks[i] != 0; i++ {
		if s.marks[i] == mark {
			return &s.entries[i]
		}
	}
	return nil
}

// put makes v the value of k and returns the one before. v must not be changed any more.
func (t *table[K, V]) put(k K, v V) (old V, was bool) {
	i, mark := t.shard(k), t.mark(k)
	s := &t.live[i]
	at, found := s.find(mark, k)
	if found {
		old = s.entries[at].value
		s.entries[at].value = v
	} else {
		s.add(at, mark, k, v)
		t.size++
	}
	t.saveOld(i, k, old, found)
	return old, found
}

// remove takes k away and returns its value.
func (t *table[K, V]) remove(k K) (old V, was bool) {
	i, mark := t.shard(k), t.mark(k)
	s := &t.live[i]
	at, found := s.find(mark, k)
	if found {
		old = s.entries[at].value
		s.remove(at)
		t.size--
	}
	t.saveOld(i, k, old, found)
	return old, found
}

// keep keeps what an entry of shard i was before a change, if a walk will want it.
func (t *table[K, V]) saveOld(i int, k K, old V, there bool) {
	if !t.walking || i < t.next || t.bugs.leakIntoSnapshots() {
		return
	}
	if t.undo[i] == nil {
		t.undo[i] = make(map[K]oldValue[V])
	}
	if _, kept := t.undo[i][k]; !kept {
		t.undo[i][k] = oldValue[V]{old, there}
	}
}

// begin starts a walk. There is at most one.
func (t *table[K, V]) begin() { t.walking, t.next = true, 0 }

// step appends the entries of the next shard, as they were at begin, in no order, and tells whether
// there may be more.
func (t *table[K, V]) step(to []entry[K, V]) (_ []entry[K, V], more bool) {
	if !t.walking || t.next == shards {
		return to, false
	}
	undo, s := t.undo[t.next], &t.live[t.next]
	to = slices.Grow(to, s.size)
	for i, mark := range s.marks {
		if mark == 0 {
			continue
		}
		if len(undo) > 0 {
			if _, changed := undo[s.entries[i].key]; changed {
				continue
			}
		}
		to = append(to, s.entries[i])
	}
	for k, v := range undo {
		if v.there {
			to = append(to, entry[K, V]{v.value, k})
		}
	}
	t.undo[t.next] = nil
	t.next++
	return to, t.next < shards
}

// end gives the walk up, or acknowledges its end. It excludes put, as begin does.
func (t *table[K, V]) end() {
	t.walking = false
	clear(t.undo[:])
}

// in calls f with the entries of a shard, in no order. f must not change the table.
func (t *table[K, V]) eachInShard(shard int, f func(K, V)) {
	s := &t.live[shard]
	for i, mark := range s.marks {
		if mark != 0 {
			f(s.entries[i].key, s.entries[i].value)
		}
	}
}

// each calls f with all entries, in no order, until it returns false. f may put another value for
// the key that it has, and nothing else.
func (t *table[K, V]) each(f func(K, V) bool) {
	for i := range t.live {
		s := &t.live[i]
		for j, mark := range s.marks {
			if mark != 0 && !f(s.entries[j].key, s.entries[j].value) {
				return
			}
		}
	}
}
