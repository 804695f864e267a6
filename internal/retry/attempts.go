package retry

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
)

// Attempts paces the attempts of one call, and builds its error when its context is done. The zero
// value is ready to use. It is not safe for concurrent use.
//
// A context can end during a delay or during an attempt, and in both cases its own error does not
// say why the call took so long. Attempts therefore remembers the last failure. The call's error
// matches the context's error, and names that failure:
//
//	create /locks/db: context deadline exceeded; last failure: no space left on disk
//
// The error also matches the failure, with one exception. ErrUnavailable promises that a call had
// no effect, so if any attempt has an unknown outcome, the error matches ErrUnknownOutcome and not
// ErrUnavailable.
//
// Loops can be nested. The failure of an inner loop is the more recent one, and takes precedence.
type Attempts struct {
	Backoff Backoff
	// Withdraws is set if the caller undoes the attempts of a failed call, as a lock withdraws its
	// request. An unknown outcome then matches neither ErrUnknownOutcome nor ErrUnavailable.
	Withdraws bool

	last    error // the last failure that the context did not cause
	unknown error // the last failure with an unknown outcome
}

// Do is [Attempts.Do] with the default backoff.
func Do(ctx context.Context, retryable func(error) bool, op func() error) error {
	return new(Attempts).Do(ctx, retryable, op)
}

// Do calls op until it succeeds or [Attempts.Retry] returns an error. It calls op at least once.
//
// op must be idempotent. A write that must resolve an unknown outcome before it is repeated needs
// an explicit loop.
func (a *Attempts) Do(ctx context.Context, retryable func(error) bool, op func() error) error {
	for {
		err := op()
		if err == nil {
			return nil
		}
		if err := a.Retry(ctx, retryable, err); err != nil {
			return err
		}
	}
}

// Retry handles the error of a failed attempt. It returns nil when the next attempt is due, and
// otherwise the error of the call.
func (a *Attempts) Retry(ctx context.Context, retryable func(error) bool, err error) error {
	if !retryable(err) {
		return a.Explain(ctx, err)
	}
	return a.Wait(ctx, err)
}

// Wait is like [Attempts.Retry], for an error that the caller has decided to retry.
func (a *Attempts) Wait(ctx context.Context, err error) error {
	if interrupted(ctx, err) {
		return a.Explain(ctx, err)
	}
	a.Record(ctx, err)
	return a.Explain(ctx, a.Backoff.Wait(ctx))
}

// Record remembers the error of a failed attempt without waiting. It ignores a nil error.
func (a *Attempts) Record(ctx context.Context, err error) {
	inner, nested := errors.AsType[*AbandonedError](err)
	if errors.Is(err, tiers.ErrUnknownOutcome) || nested && inner.undecided {
		a.unknown = err
	}
	limited, throttled := errors.AsType[*tiers.LimitedError](err)
	switch {
	case nested && inner.last != nil:
		a.last = inner.last
	case err != nil && !interrupted(ctx, err):
		a.last = err
	case throttled: // tiers.AskAgain was waiting to repeat the request
		a.last = limited
	default:
		return
	}
	if m, ok := ctx.Value(monitorKey{}).(*Monitor); ok {
		m.Record(a.last)
	}
}

// Forget discards the failures so far. A call that has got past them, and now waits for another
// reason, such as a lock's holder, must not report them.
func (a *Attempts) Forget() { a.last, a.unknown = nil, nil }

// Reset is like [Attempts.Forget], and also restarts the backoff.
func (a *Attempts) Reset() {
	a.Forget()
	a.Backoff.Reset()
}

// Explain returns the error of a call that ends with err. If ctx has caused err, it adds the last
// failure. It returns any other error unchanged, unless that would wrongly promise that the call
// had no effect.
func (a *Attempts) Explain(ctx context.Context, err error) error {
	if !interrupted(ctx, err) {
		if a.unknown != nil && !a.Withdraws && errors.Is(err, tiers.ErrUnavailable) {
			return a.outcome(errors.New(err.Error()))
		}
		return err
	}

	a.Record(ctx, err)
	if a.last == nil && a.unknown == nil {
		return err
	}

	op, err := splitOp(err)
	e := &AbandonedError{last: a.last, undecided: a.unknown != nil}
	if op == nil {
		op, e.last = splitOp(e.last)
	}

	canceled := ctxerr.Of(ctx)
	switch {
	case !e.undecided:
		e.text, e.matches = err.Error(), []error{err, e.last}
	case a.Withdraws:
		e.text, e.matches = canceled.Error(), []error{canceled}
	default:
		outcome := a.outcome(canceled)
		e.text, e.matches = outcome.Error(), []error{outcome}
		if errors.Is(err, tiers.ErrUnknownOutcome) {
			e.text = err.Error() // it can have more context
		}
		if e.last != nil && !errors.Is(e.last, tiers.ErrUnavailable) {
			e.matches = append(e.matches, e.last)
		}
	}

	if e.last != nil && !strings.Contains(e.text, e.last.Error()) {
		e.text += lastFailure + e.last.Error()
	}
	if op == nil {
		return e
	}
	return &tiers.OpError{Op: op.Op, Path: op.Path, Err: e}
}

// outcome returns the error that reports a.unknown, with its write ID and the given cause.
func (a *Attempts) outcome(cause error) error {
	e := &tiers.UnknownOutcomeError{Cause: cause}
	if known, ok := errors.AsType[*tiers.UnknownOutcomeError](a.unknown); ok {
		e.Write = known.Write
	}
	return e
}

// ErrConflict is the failure to record for an attempt that lost a race with another writer. The
// attempt's own error, such as ErrBadVersion, would pass for the result of the call.
var ErrConflict = errors.New("too many concurrent updates")

const lastFailure = "; last failure: "

// interrupted reports whether ctx is done and has caused err.
func interrupted(ctx context.Context, err error) bool {
	return err != nil && ctx.Err() != nil && errors.Is(err, ctx.Err())
}

// splitOp removes an outermost *tiers.OpError from err. Explain puts it back around its result,
// because callers that rename the operation keep only what is inside.
func splitOp(err error) (*tiers.OpError, error) {
	if op, ok := err.(*tiers.OpError); ok { //nolint:errorlint // wrappers must not be dropped
		return op, op.Err
	}
	return nil, err
}

// AbandonedError is the error of a call whose context has ended its retries. It is exported so
// that package ctxerr treats it as a result, and hides it in the cause of another call's context.
type AbandonedError struct {
	text      string
	last      error // the failure that text names, or nil
	undecided bool  // an attempt has an unknown outcome
	matches   []error
}

func (e *AbandonedError) Error() string   { return e.text }
func (e *AbandonedError) Unwrap() []error { return e.matches }

// NoEffect converts an unknown outcome to ErrUnavailable, for a caller that has established that
// the write does not affect its result. It keeps the text of the cause.
func NoEffect(ctx context.Context, unknown error) error {
	if interrupted(ctx, unknown) {
		return ctxerr.Add(ctx, tiers.ErrUnavailable)
	}
	if known, ok := errors.AsType[*tiers.UnknownOutcomeError](unknown); ok && known.Cause != nil {
		unknown = known.Cause
	}
	return fmt.Errorf("%w: a write got no response: %s", tiers.ErrUnavailable, unknown.Error())
}
