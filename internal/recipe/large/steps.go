package large

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// stepTimeout limits how long one request of a chunked transfer is retried while there is no quorum
// or no reachable member.
const stepTimeout = 30 * time.Second

// retryStep calls step until it succeeds, fails permanently, or stepTimeout has passed.
func retryStep(ctx context.Context, step func() error) error {
	return retryStepIf(ctx, retry.Transient, step)
}

// retryStepIf is like retryStep, but retries only the given class of errors.
func retryStepIf(ctx context.Context, retryable func(error) bool, step func() error) error {
	start := time.Now()
	return retry.Do(ctx, func(err error) bool {
		return retryable(err) && time.Since(start) <= stepTimeout
	}, step)
}

type progressKey struct{}

// WithProgress returns a context that reports progress for large values. While a value is read or
// written under this context, f is called with the number of bytes transferred and the total size.
// Calls for one value are never concurrent.
func WithProgress(ctx context.Context, f func(done, total int64)) context.Context {
	return context.WithValue(ctx, progressKey{}, f)
}

func progressOf(ctx context.Context) func(done, total int64) {
	if f, ok := ctx.Value(progressKey{}).(func(done, total int64)); ok {
		return f
	}
	return func(int64, int64) {}
}

func opError(path string, err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*tiers.OpError](err); ok && e.Path == path {
		return err
	}
	return &tiers.OpError{Op: "large value", Path: path, Err: err}
}

// checkSupported returns an error that wraps tiers.ErrTooLarge if the value exceeds the size limit
// [Most], or if the path's tier does not support large values.
func (w *Write) checkSupported(t tiers.Tier) error {
	if len(w.Value) > Most {
		return fmt.Errorf("%w: store the data elsewhere and keep a reference to it in the znode",
			&tiers.TooLargeError{Size: len(w.Value), Limit: Most})
	}
	cause := w.Refused
	if cause == nil {
		cause = fmt.Errorf("%w: the value has %d bytes", tiers.ErrTooLarge, len(w.Value))
	}
	if c := t.Contract(w.Path); !c.ReplicatedZxids || !c.Multi || !c.Conditional {
		return fmt.Errorf("%w: larger values require a strong or readonly route", cause)
	}
	return nil
}
