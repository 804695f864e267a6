package crdt

import "testing"

func TestFootprintIncludesCounterOnlyWhileParentIsDeleted(t *testing.T) {
	const (
		parent, child = "/job", "/job/a"
		counter       = int64(counterOverhead + len(parent) + strippedOverhead + len(child))
	)
	m, seq := New(), uint64(0)
	write := func(path string, deleted bool, listChange uint32) {
		seq++
		r := tombstoneAt(path, seq)
		r.Deleted, r.ListChange = deleted, listChange
		m.Merge(r)
	}
	for _, step := range []struct {
		name string
		do   func()
		want int64
	}{
		{"a child arrives before its parent", func() { write(child, false, 1) }, counter},
		{"the parent arrives", func() { write(parent, false, 0) }, 0},
		{"the child is deleted", func() { write(child, true, 2) }, 0},
		{"the parent is deleted", func() { write(parent, true, 0) }, counter},
		{"the parent is recreated", func() { write(parent, false, 0) }, 0},
		{"the parent is deleted again", func() { write(parent, true, 0) }, counter},
		{"the tombstones are dropped", func() {
			m.Discard(nothingShown, func(*Record, uint64) bool { return true })
		}, counter},
		{"the counter is forgotten", func() { m.Expire(seq+1, nothingShown) }, 0},
	} {
		step.do()
		got := m.Footprint() - m.Get(parent).Footprint() - m.Get(child).Footprint()
		if got != step.want {
			t.Errorf("footprint without records after %s = %d, want %d", step.name, got, step.want)
		}
	}
}
