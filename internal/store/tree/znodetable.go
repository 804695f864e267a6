package tree

import "slices"

// znodeTable maps paths to the states of their znodes. Its methods correspond to those of table,
// and need the same synchronization.
//
// The bodies of split states are in a second table, because a pointer in every slot would make a
// small znode about 7% larger. A path has a body exactly if its packed state has flagSplit.
type znodeTable struct {
	packed *table[string, packed]
	bodies *table[string, *body]
}

func newZnodeTable() *znodeTable {
	return &znodeTable{newTable[string, packed](hashString), newTable[string, *body](hashString)}
}

// complete returns the state of path, given its entry in t.packed, which may be nil.
func (t *znodeTable) complete(path string, p packed) stored {
	s := stored{packed: p}
	if p.isSplit() {
		s.body, _ = t.bodies.get(path)
	}
	return s
}

func (t *znodeTable) get(path string) (s stored, ok bool) {
	p, ok := t.packed.get(path)
	return t.complete(path, p), ok
}

// key returns the table's own copy of path, which retains no longer string. If there is no such
// znode, it returns path.
func (t *znodeTable) key(path string) string {
	if at := t.packed.locate(path, hint{}); at.entry != nil {
		return at.key
	}
	return path
}

// put sets the state of path, or removes path if now is zero. It returns the previous state.
func (t *znodeTable) put(path string, now stored) (old stored) {
	if now.exists() {
		old.packed, _ = t.packed.put(path, now.packed)
	} else {
		old.packed, _ = t.packed.remove(path)
	}
	if now.body != nil || old.isSplit() {
		old.body = t.swapBody(path, now.body)
	}
	return old
}

func (t *znodeTable) replace(at cursor[string, packed], now stored) (old stored) {
	old.packed = t.packed.replace(at, now.packed)
	if now.body != nil || old.isSplit() {
		old.body = t.swapBody(at.key, now.body)
	}
	return old
}

// swapBody sets the body of path, or removes it if now is nil. It returns the previous body.
func (t *znodeTable) swapBody(path string, now *body) (old *body) {
	if now != nil {
		old, _ = t.bodies.put(t.key(path), now)
	} else {
		old, _ = t.bodies.remove(path)
	}
	return old
}

func (t *znodeTable) load(hash, mark uint32, path string, s stored) (fresh bool) {
	fresh = t.packed.load(hash, mark, path, s.packed)
	if fresh && s.body != nil {
		t.bodies.put(path, s.body)
	}
	return fresh
}

func (t *znodeTable) each(f func(string, stored) bool) {
	t.packed.each(func(path string, p packed) bool { return f(path, t.complete(path, p)) })
}

// appendShard appends the current entries of one shard to a slice.
func (t *znodeTable) appendShard(to []entry[string, stored], shard int) []entry[string, stored] {
	to = slices.Grow(to, t.packed.live[shard].size)
	t.packed.eachInShard(shard, func(path string, p packed) {
		to = append(to, entry[string, stored]{t.complete(path, p), path})
	})
	return to
}

func (t *znodeTable) begin() {
	t.packed.begin()
	t.bodies.begin()
}

func (t *znodeTable) end() {
	t.packed.end()
	t.bodies.end()
}

// step is like table.step for t.packed. It also replaces the contents of bodies with the bodies of
// the returned entries, which are in the same shard because both tables use the same hash.
func (t *znodeTable) step(
	to []entry[string, packed], bodies map[string]*body,
) (_ []entry[string, packed], more bool) {
	clear(bodies)
	split, _ := t.bodies.step(nil)
	for _, e := range split {
		bodies[e.key] = e.value
	}
	return t.packed.step(to)
}
