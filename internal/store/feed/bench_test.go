package feed

import (
	"fmt"
	"sync"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// BenchmarkCommit measures the cost of a commit to the apply goroutine, by number of readers.
func BenchmarkCommit(b *testing.B) {
	for _, readers := range []int{0, 1, 1000} {
		b.Run(fmt.Sprint(readers), func(b *testing.B) {
			t := newFakeTree(new([][]tiers.Change))
			f := feederOf(t)
			t.commit(tiers.Change{Path: "/a"})
			var reading, begun sync.WaitGroup
			for range readers {
				r, err := f.Feed(tiers.FeedQuery{Path: "/a"})
				if err != nil {
					b.Fatal(err)
				}
				begun.Add(1)
				reading.Go(func() {
					_, err := r.Next(b.Context())
					for begun.Done(); err == nil; {
						_, err = r.Next(b.Context())
					}
				})
			}
			begun.Wait()
			for b.Loop() {
				t.commit(tiers.Change{Path: "/a", Data: []byte("data")})
			}
			b.StopTimer()
			f.Close()
			reading.Wait()
		})
	}
}
