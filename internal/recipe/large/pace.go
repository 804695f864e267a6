package large

import (
	"context"
	"time"

	"github.com/strata-coord/strata/internal/retry"
)

const (
	// basePause is the minimum pause after each batch of chunks. It is short relative to the time
	// spent on a batch.
	basePause = time.Millisecond
	// idleWakeDelay is the maximum expected timer wake-up delay on an idle machine.
	idleWakeDelay = 200 * time.Microsecond
	// maxPause limits each pause, so that throttling adds at most 4 seconds to a 50 MB read.
	maxPause = 25 * time.Millisecond
)

// throttleRead pauses a reader between batches of chunks, to leave CPU time for other work. It uses
// the wake-up delay of a short sleep as a measure of CPU contention, and pauses for longer when the
// delay is high.
func throttleRead(ctx context.Context) {
	begun := time.Now()
	if retry.Sleep(ctx, basePause) == nil {
		// Ignore cancellation of the sleep: the next chunk read returns the context's error.
		_ = retry.Sleep(ctx, pauseFor(time.Since(begun)-basePause))
	}
}

// pauseFor returns how much longer a reader pauses between batches of chunks, given how late it
// woke from a short sleep. A late wake-up indicates CPU contention.
func pauseFor(late time.Duration) time.Duration {
	return min(max(late-idleWakeDelay, 0)*16, maxPause)
}
