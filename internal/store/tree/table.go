package tree

import (
	"cmp"
	"hash/maphash"
	"slices"
)

// shards is the number of shards in a table. A snapshot collects one shard at a time under the
// lock; with a million entries, a shard has about 4,000 and takes about 0.1 ms.
const shards = 256

// table is a sharded map of immutable values that supports a point-in-time walk while it is being
// modified. During a walk, the first change to an entry in a shard that has not been visited saves
// the entry's old value. That is cheap because values are slices or pointers that never change in
// place. Starting a walk takes constant time.
//
// The caller must synchronize access. put, replace, remove, begin and end need exclusive access.
// get, locate, each and step may run concurrently, but only one step at a time.
type table[K cmp.Ordered, V any] struct {
	// hash selects a key's shard. It is the same on every member, so that equal trees produce
	// identical snapshots.
	hash func(K) uint32
	// seed randomizes the slots within a shard. It must be secret, because clients choose the keys
	// and could otherwise force collisions.
	seed    maphash.Seed
	live    [shards]shard[K, V]
	undo    [shards]map[K]oldValue[V] // values from before the walk began, for changed entries
	walking bool
	bugs    bugInjector
	next    int // the next shard that the walk will visit
	size    int
}

// oldValue is the value that an entry had when a snapshot of the table began, and whether the key
// existed then.
type oldValue[V any] struct {
	value V
	there bool
}

// entry is a key and its value.
type entry[K cmp.Ordered, V any] struct {
	value V // first, because a zero-size last field would add padding
	key   K
}

func newTable[K cmp.Ordered, V any](hash func(K) uint32) *table[K, V] {
	return &table[K, V]{hash: hash, seed: maphash.MakeSeed()}
}

// hashString is a deterministic string hash that processes eight bytes at a time.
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

// hashNumber is a deterministic hash that spreads consecutive integers evenly.
func hashNumber[K ~int64](k K) uint32 { return uint32(uint64(k) * 0x9e3779b97f4a7c15 >> 32) }

func (t *table[K, V]) shard(k K) int { return int(t.hash(k) % shards) }

func (t *table[K, V]) mark(k K) uint32 { return markOf(t.seed, k) }

// load inserts a key with precomputed hashes during a restore, and returns false if the key already
// exists. It is fastest if keys arrive in shard order, because each shard is presized from the
// previous one.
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

// put sets the value of k and returns the previous value. v must not be modified afterwards.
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

// remove deletes k and returns its previous value.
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

// saveOld saves the previous value of an entry in shard i if a snapshot in progress has yet to read
// that shard.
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

// begin starts a point-in-time walk. Only one walk can be in progress.
func (t *table[K, V]) begin() { t.walking, t.next = true, 0 }

// step appends the entries of the next shard, as they were when begin was called, in no particular
// order. It reports whether any shards remain.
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

// end finishes or abandons a point-in-time walk, so that old values are no longer saved. It needs
// exclusive access to the table.
func (t *table[K, V]) end() {
	t.walking = false
	clear(t.undo[:])
}

// eachInShard calls f for the entries of one shard in no particular order. f must not modify the
// table.
func (t *table[K, V]) eachInShard(shard int, f func(K, V)) {
	s := &t.live[shard]
	for i, mark := range s.marks {
		if mark != 0 {
			f(s.entries[i].key, s.entries[i].value)
		}
	}
}

// each calls f for all entries, in no particular order, until f returns false. f may replace the
// value of the current key but must not otherwise modify the table.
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

// cursor points to the entry of one key. It is valid until a key is added to or removed from the
// table.
type cursor[K cmp.Ordered, V any] struct {
	*entry[K, V] // nil if the key is absent
	shard        int
}

// hint is the probable location of a key in a table. A wrong hint only costs time.
type hint struct{ shard, slot uint32 }

// locate finds k, so that the caller can read and replace its value with a single lookup.
func (t *table[K, V]) locate(k K, h hint) cursor[K, V] {
	if s, i := &t.live[h.shard], int(h.slot); i < len(s.marks) && s.marks[i] != 0 &&
		s.entries[i].key == k {
		return cursor[K, V]{entry: &s.entries[i], shard: int(h.shard)}
	}
	c := cursor[K, V]{shard: t.shard(k)}
	s := &t.live[c.shard]
	if i, ok := s.find(t.mark(k), k); ok {
		c.entry = &s.entries[i]
	}
	return c
}

// replace sets the value of the existing entry at c, and returns the previous value.
func (t *table[K, V]) replace(c cursor[K, V], v V) (old V) {
	old, c.value = c.value, v
	t.saveOld(c.shard, c.key, old, true)
	return old
}
