package zkcompat

import (
	"math/rand/v2"
	"testing"
)

// The queue of the writers is first in, first out, loses nothing, and does not grow while it is
// drained as fast as it is filled.
func TestQueueOfTheWriters(t *testing.T) {
	s := &writers{}
	s.nonEmpty.L = &s.mu
	r := rand.New(rand.NewPCG(5, 1))
	var pushed, taken int64
	var mine [maxTake]*conn
	for range 5_000 {
		for range r.IntN(20) {
			pushed++
			s.push(&conn{seen: pushed})
		}
		for range r.IntN(20) {
			if taken == pushed {
				break // take would wait
			}
			for _, c := range mine[:s.take(mine[:])] {
				if taken++; c.seen != taken {
					t.Fatalf("took %d instead of %d", c.seen, taken)
				}
			}
		}
		for pushed-taken > 1000 {
			taken += int64(s.take(mine[:]))
		}
	}
	for taken < pushed {
		taken += int64(s.take(mine[:]))
	}
	if s.stop(); s.take(mine[:]) != 0 {
		t.Error("something is left at the end")
	}
	if cap(s.queue) > 16_384 {
		t.Errorf("a queue of at most 1,000 has grown to %d", cap(s.queue))
	}
}
