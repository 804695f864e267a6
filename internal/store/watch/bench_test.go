package watch

import (
	"fmt"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// BenchmarkArmAndFire measures the cost per watch of setting and firing one-shot watches on a path.
func BenchmarkArmAndFire(b *testing.B) {
	for _, n := range []int{1, 100, 10_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			h, ws := New(), make([]counter, n)
			ev := tiers.Event{Type: tiers.NodeDataChanged, Path: "/watched"}
			b.ReportAllocs()
			for i := 0; i < b.N; i += n {
				for j := range ws {
					h.Add(ev.Path, tiers.ScopeData, &ws[j])
				}
				h.Fire(ev)
			}
		})
	}
}

// BenchmarkFirePersistent measures the cost per watch of firing persistent watches on a path.
func BenchmarkFirePersistent(b *testing.B) {
	for _, n := range []int{1, 100, 10_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			h, ws := New(), make([]counter, n)
			ev := tiers.Event{Type: tiers.NodeDataChanged, Path: "/watched"}
			for j := range ws {
				h.Add(ev.Path, tiers.ScopePersistent, &ws[j])
			}
			b.ReportAllocs()
			for i := 0; i < b.N; i += n {
				h.Fire(ev)
			}
		})
	}
}
