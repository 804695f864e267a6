package tally

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// BenchmarkRead measures what counting adds to a read from memory.
func BenchmarkRead(b *testing.B) {
	below := memtier.New(memtier.Options{})
	for name, tree := range map[string]tiers.Tier{"plain": below,
		"counted": New(Config{Sums: true}).Over(below)} {
		b.Run(name, func(b *testing.B) {
			ctx := b.Context()
			for b.Loop() {
				if _, err := tree.Read(ctx, tiers.Query{Path: "/"}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
