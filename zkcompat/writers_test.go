package zkcompat

import (
	"math/rand/v2"
	"testing"
)

// The queue loses no connection, and does not grow while it is drained as fast as it is filled.
func TestWriterQueueIsFIFOAndBounded(t *testing.T) {
	s := &writers{}
	s.nonEmpty.L = &s.mu
	r := rand.New(rand.NewPCG(5, 1))
	var pushed, taken int64
	var batch [maxTake]*conn
	for range 5_000 {
		for range r.IntN(20) {
			pushed++
			s.push(&conn{seen: pushed})
		}
		for range r.IntN(20) {
			if taken == pushed {
				break // take would block
			}
			for _, c := range batch[:s.take(batch[:])] {
				if taken++; c.seen != taken {
					t.Fatalf("take returned connection %d, want %d", c.seen, taken)
				}
			}
		}
		for pushed-taken > 1000 {
			taken += int64(s.take(batch[:]))
		}
	}
	for taken < pushed {
		taken += int64(s.take(batch[:]))
	}
	if s.stop(); s.take(batch[:]) != 0 {
		t.Error("take returned connections after the queue was drained, want none")
	}
	if cap(s.queue) > 16_384 {
		t.Errorf("queue capacity = %d for about 1,000 entries, want at most 16,384", cap(s.queue))
	}
}
