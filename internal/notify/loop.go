package notify

import (
	"context"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/retry"
)

// Loop reloads state whenever it changes, and retries failed reloads with backoff. To avoid missing
// a change, the caller must register its watch before or together with each read.
type Loop struct {
	// Wake triggers the next reload after a successful one. After a failure, it does not shorten
	// the backoff.
	Wake Signal
	// Retryable selects the errors to retry. If nil, all errors are retried.
	Retryable func(error) bool
	// Backoff paces the retries. It is reset by every successful reload.
	Backoff retry.Backoff
	// Wait, if not nil, replaces both waiting for Wake and sleeping between retries. retryAfter is
	// the positive backoff delay after a failure, and zero after a success. Wait must return when
	// ctx is done.
	Wait func(ctx context.Context, retryAfter time.Duration)
}

// Run calls the reload function immediately and then repeatedly, on the caller's goroutine. In
// order of precedence, it stops and returns:
//   - the function's error, which may be nil, if the function reports that it is done;
//   - the context's cause, with the last failure since the last success, if ctx is done;
//   - the first error that is not retryable.
func (l Loop) Run(ctx context.Context, reload func() (done bool, err error)) error {
	attempts := retry.Attempts{Backoff: l.Backoff}
	for {
		done, err := reload()
		var retryAfter time.Duration
		switch {
		case done:
			return attempts.Explain(ctx, err)
		case err == nil:
			attempts.Reset()
		case ctx.Err() != nil: // wait returns the context's error
		case l.Retryable == nil || l.Retryable(err):
			attempts.Record(ctx, err)
			retryAfter = max(attempts.Backoff.Next(), 1)
		default:
			return err
		}
		if err := l.wait(ctx, retryAfter); err != nil {
			return attempts.Explain(ctx, err)
		}
	}
}

func (l Loop) wait(ctx context.Context, retryAfter time.Duration) error {
	switch {
	case ctx.Err() != nil:
		return ctxerr.Of(ctx)
	case l.Wait != nil:
		l.Wait(ctx, retryAfter)
		return ctxerr.Of(ctx)
	case retryAfter > 0:
		return retry.Sleep(ctx, retryAfter)
	}
	return l.Wake.Wait(ctx)
}
