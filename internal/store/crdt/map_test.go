package crdt

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// randomRecords returns concurrent writes of several origins. If whole is false, they lack the
// fields that were added after release 0.1.0.
func randomRecords(r *rand.Rand, whole bool) (rs []*Record) {
	var origins []Origin
	for i := range 4 {
		origins = append(origins, Origin{fmt.Sprintf("m%d", i%3), uint64(i + 1)})
	}
	seq, changes := map[Origin]uint64{}, map[string]uint32{}
	for range 60 {
		o := origins[r.IntN(len(origins))]
		seq[o]++
		x := &Record{Path: fmt.Sprintf("/%d", r.IntN(8)), Epoch: uint64(r.IntN(3)),
			Clock: uint64(r.IntN(20)), Origin: o, Seq: seq[o], Deleted: r.IntN(4) == 0}
		if whole {
			x.Whole, x.Session = true, int64(r.IntN(3))
			x.Created = uint64(r.IntN(int(x.Clock) + 1))
			x.Changed = x.Created
			if r.IntN(2) == 0 {
				changes[o.Name]++
				x.ListChange = changes[o.Name]
			}
		}
		rs = append(rs, x)
	}
	return rs
}

func hideNone(*Record) bool { return false }

// dump returns the state on which replicas must converge.
func (m *Map) dump() map[string]string {
	d := make(map[string]string)
	d["/"] = fmt.Sprint(m.Children("/"))
	for path := range m.records {
		var all []string
		for _, r := range m.On(path) {
			all = append(all, fmt.Sprint(*r))
		}
		slices.Sort(all)
		shown := m.Shown(path, hideNone)
		d[path] = fmt.Sprint(shown.Created, shown.Changed, all)
		if shown.Record != nil {
			d[path] += fmt.Sprint(*shown.Record)
		}
	}
	return d
}

func equal(a, b *Map) bool { return maps.Equal(a.dump(), b.dump()) }

func TestMergeIsCommutativeAndIdempotent(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 1))
		rs := randomRecords(r, seed%2 == 0)
		a, b := New(), New()
		for _, x := range rs {
			a.Merge(x)
		}
		shuffled := append(append([]*Record{}, rs...), rs[:20]...)
		r.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
		for _, x := range shuffled {
			b.Merge(x)
		}
		if !equal(a, b) {
			t.Fatalf("seed %d: the maps differ", seed)
		}
	}
}

// pull copies missing records between maps in deltas of limit bytes, and calls between after each
// delta but the last. It returns the number of records transferred.
func pull(from, to *Map, limit int, between func()) (n int) {
	c := NewCursor(to.Known())
	for {
		rs, upTo, more := from.Delta(c.At(), nil, limit)
		n += len(rs)
		for _, x := range rs {
			to.Merge(x)
		}
		to.Learn(c.Pass(rs, upTo))
		if !more {
			return n
		}
		between()
	}
}

func TestMapsConvergeByExchangingDeltas(t *testing.T) {
	for seed := range uint64(400) {
		r := rand.New(rand.NewPCG(seed, 2))
		limit := []int{1, 300, 1 << 20}[seed%3]
		a, b, c := New(), New(), New()
		maps := []*Map{a, b, c}
		rs := randomRecords(r, seed%2 == 0)
		// Each map receives about two thirds of the records directly.
		direct := func(rs []*Record) {
			for _, x := range rs {
				got := false
				for _, m := range maps {
					if r.IntN(3) > 0 {
						got = true
						m.Merge(x)
					}
				}
				if !got {
					a.Merge(x)
				}
			}
		}
		direct(rs[:30])
		// More records and other exchanges are interleaved with the deltas of each pull.
		between := func() {
			if n := min(len(rs)-30, 1+r.IntN(3)); n > 0 {
				direct(rs[30 : 30+n])
				rs = append(rs[:30], rs[30+n:]...)
			}
			x, y := maps[r.IntN(3)], maps[r.IntN(3)]
			if x != y {
				pull(x, y, limit, func() {})
			}
		}
		pull(a, b, limit, between)
		pull(b, c, limit, between)
		direct(rs[30:])
		nothing := func() {}
		for range 2 {
			pull(a, b, limit, nothing)
			pull(b, c, limit, nothing)
			pull(c, a, limit, nothing)
		}
		all := New()
		for _, m := range maps {
			m.All(func(x *Record) bool { all.Merge(x); return true })
		}
		for i, m := range maps {
			if !equal(m, all) {
				t.Fatalf("seed %d: map %d has not converged:\ngot  %v\nwant %v",
					seed, i, m.dump(), all.dump())
			}
		}
	}
}

func TestDeltaDoesNotResendPulledRecords(t *testing.T) {
	a, b := New(), New()
	for _, x := range randomRecords(rand.New(rand.NewPCG(1, 3)), false) {
		a.Merge(x)
	}
	if n := pull(a, b, 200, func() {}); n != a.Len() {
		t.Errorf("first pull transferred %d records, want %d", n, a.Len())
	}
	if n := pull(a, b, 200, func() {}); n != 0 {
		t.Errorf("second pull transferred %d records, want 0", n)
	}
	if rs, upTo, more := a.Delta(nil, nil, 0); len(rs) != 1 || !more || upTo[rs[0].Origin] < rs[0].Seq {
		t.Errorf("Delta(limit 0) = %d records up to %v, want one record, covered by the vector",
			len(rs), upTo)
	}
}

// A session's new host overrides its previous host, regardless of their clocks.
func TestHigherEpochWinsOverLaterClock(t *testing.T) {
	m := New()
	taken := &Record{Path: "/e", Epoch: 2, Clock: 10, Origin: Origin{"b", 1}, Seq: 1, Session: 7}
	m.Merge(taken)
	if m.Merge(&Record{Path: "/e", Epoch: 1, Clock: 99, Origin: Origin{"a", 1}, Seq: 5,
		Deleted: true, Session: 7}) || m.Get("/e") != taken {
		t.Error("the tombstone with the lower epoch won")
	}
	if c := m.Tick(0); c != 100 {
		t.Errorf("Tick() = %d, want 100", c)
	}
}

func TestExpireDropsOnlyOldTombstones(t *testing.T) {
	m := New()
	o := Origin{"a", 1}
	m.Merge(&Record{Path: "/gone", Clock: 5, Origin: o, Seq: 1, Deleted: true})
	m.Merge(&Record{Path: "/kept", Clock: 5, Origin: o, Seq: 2})
	m.Merge(&Record{Path: "/late", Clock: 9, Origin: o, Seq: 3, Deleted: true})
	if d := m.Expire(9, nothingShown).Tombstones; len(d) != 1 || d[0].Path != "/gone" || m.Len() != 2 {
		t.Errorf("Expire() = %v, leaving %d records; want [/gone], leaving 2", d, m.Len())
	}
	if c := m.Tick(3); c != 10 {
		t.Errorf("Tick() = %d, want 10", c)
	}
}
