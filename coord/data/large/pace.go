package large

import (
	"context"
	"time"

	"github.com/strata-coord/strata/internal/retry"
)

const (
	// nap is how long a reader rests in any case, after some pieces: it is short beside them.
	nap = time.Millisecond
	// punctual is how late a sleeper is woken on an idle machine, at most.
	punctual = 200 * time.Microsecond
	// longestRest bounds a rest, so that a value of 50 MB takes 4 seconds more at most.
	longestRest = 25 * time.Millisecond
)

// rest has a reader leave the processors to others, after some pieces. How late it is woken from a
// nap tells how long others wait for a processor now: then it rests for longer.
func rest(ctx context.Context) {
	begun := time.Now()
	if retry.Sleep(ctx, nap) == nil {
		_ = retry.Sleep(ctx, restFor(time.Since(begun)-nap)) // the next read reports cancellation
	}
}

// restFor is how long a reader rests that was woken so late.
func restFor(late time.Duration) time.Duration {
	return min(max(late-punctual, 0)*16, longestRest)
}
