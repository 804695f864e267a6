// Package retry decides which errors are worth a retry, paces the retries with exponential backoff,
// and builds the error of a call that runs out of time.
package retry

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
)

// Sleep waits for d. If ctx is done first, it returns the context's cause. If d is not positive,
// Sleep only checks ctx.
func Sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctxerr.Of(ctx)
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctxerr.Of(ctx)
	}
}

const (
	defaultMin = 20 * time.Millisecond
	defaultMax = time.Second
)

// Backoff produces delays that double from Min to Max. The zero value is ready to use. A Backoff
// is not safe for concurrent use.
type Backoff struct {
	Min time.Duration // first delay, before jitter; if zero, 20 ms
	Max time.Duration // longest delay, before jitter; if zero, 1 s
	// Jitter randomizes each delay, so that callers that failed together do not retry together.
	// If nil, the result lies between half of the delay and all of it.
	Jitter func(time.Duration) time.Duration

	delay time.Duration // the previous delay, before jitter
}

// ConflictBackoff returns the delays between attempts that conflict with other clients' writes.
func ConflictBackoff() Backoff {
	return Backoff{Min: 2 * time.Millisecond, Max: 250 * time.Millisecond, Jitter: FullJitter}
}

// NoJitter is a [Backoff.Jitter] that leaves the delay unchanged.
func NoJitter(d time.Duration) time.Duration { return d }

// FullJitter is a [Backoff.Jitter] that returns a random duration in [0, d).
func FullJitter(d time.Duration) time.Duration { return rand.N(max(d, 1)) }

// Next returns the next delay.
func (b *Backoff) Next() time.Duration {
	b.delay = min(max(2*b.delay, cmp.Or(b.Min, defaultMin)), cmp.Or(b.Max, defaultMax))
	if b.Jitter != nil {
		return b.Jitter(b.delay)
	}
	return b.delay/2 + FullJitter(b.delay/2)
}

// Reset restarts the sequence at Min.
func (b *Backoff) Reset() { b.delay = 0 }

// Wait sleeps for the next delay. If ctx is done first, it returns the context's cause. A
// loop that returns an error to its caller uses [Attempts] instead.
func (b *Backoff) Wait(ctx context.Context) error { return Sleep(ctx, b.Next()) }
