package crdt

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

func TestCounterMatchesLatestRecordOfEachMember(t *testing.T) {
	const parent = "/p"
	rng, m := rand.New(rand.NewPCG(1, 0)), New()
	latest := make(map[string]*Record)
	for seq := range uint64(2000) {
		name := fmt.Sprint("m", rng.IntN(20))
		r := &Record{Path: parent + "/" + strings.Repeat("x", 1+rng.IntN(2*maxUnchargedPath)),
			Origin: Origin{name, 1}, Seq: seq + 1, Clock: rng.Uint64N(1000), Whole: true,
			ListChange: uint32(1 + seq/10 + rng.Uint64N(5))}
		if old := latest[name]; old == nil || r.ListChange > old.ListChange ||
			r.ListChange == old.ListChange && r.Clock > old.Clock {
			latest[name] = r
		}
		m.Merge(r)

		var want children
		for name, r := range latest {
			if got := m.LastChange(parent, name); got == nil || !got.same(r) {
				t.Fatalf("record %d: LastChange(%s) = %+v, want %+v", seq, name, got, r)
			}
			want.changes += r.ListChange
			want.clock = max(want.clock, r.Clock)
			want.pathBytes += int64(len(r.Path))
			if len(r.Path) > maxUnchargedPath {
				want.longPathBytes += int64(len(r.Path))
			}
		}
		if got := m.Children(parent); got.Count != want.changes || got.Clock != want.clock {
			t.Fatalf("record %d: Children = %+v, want count %d and clock %d", seq, got, want.changes, want.clock)
		}
		if got := m.children[parent]; got.pathBytes != want.pathBytes || got.longPathBytes != want.longPathBytes {
			t.Fatalf("record %d: path lengths = %d and %d, want %d and %d",
				seq, got.pathBytes, got.longPathBytes, want.pathBytes, want.longPathBytes)
		}
	}
}

// BenchmarkCount measures a change to a child list that many previous members have changed.
func BenchmarkCount(b *testing.B) {
	for _, members := range []int{3, 5000} {
		b.Run(fmt.Sprint(members, " members"), func(b *testing.B) {
			m := New()
			write := func(name string, seq uint64) {
				m.Merge(&Record{Path: "/service/" + name, Origin: Origin{name, 1}, Seq: seq, Clock: seq,
					ListChange: uint32(seq), Deleted: seq%2 == 0, Whole: true})
			}
			for i := range members - 1 {
				write(fmt.Sprintf("api-%04d", i), 1)
			}
			for seq := uint64(1); b.Loop(); seq++ {
				write("api-last", seq)
			}
		})
	}
}
