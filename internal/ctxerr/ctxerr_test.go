package ctxerr_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"testing"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/coord/lock/fence"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
)

func TestErrorMatchesCauseButNotItsResults(t *testing.T) {
	cause := &fs.PathError{Err: errors.Join(fs.ErrExist, &tiers.OpError{Err: tiers.ErrNoNode})}
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(cause)
	err := ctxerr.Of(ctx)
	for target, want := range map[error]bool{
		cause: true, fs.ErrExist: true, context.Canceled: true, tiers.ErrNoNode: false,
	} {
		if got := errors.Is(err, target); got != want {
			t.Errorf("errors.Is(err, %q) = %t, want %t", target, got, want)
		}
	}
	if _, ok := errors.AsType[*fs.PathError](err); !ok {
		t.Error("errors.As does not find the application's error type")
	}
	if _, ok := errors.AsType[*tiers.OpError](err); ok {
		t.Error("errors.As finds the OpError of another call")
	}
	if got := ctxerr.Add(ctx, err); got.Error() != err.Error() {
		t.Errorf("Add = %q, want the unchanged %q", got, err)
	}
}

// privateError is a type that Strata does not export.
type privateError struct{ error }

func TestErrorExposesTypesThatAreNotResults(t *testing.T) {
	for name, c := range map[string]struct {
		cause  error
		target any
	}{
		"lost lock":       {new(lock.LostError), new(*lock.LostError)},
		"stale token":     {new(fence.StaleTokenError), new(*fence.StaleTokenError)},
		"unexported type": {privateError{fs.ErrExist}, new(privateError)},
		"interface":       {os.ErrDeadlineExceeded, new(interface{ Timeout() bool })},
	} {
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(c.cause)
		if !errors.As(ctxerr.Of(ctx), c.target) {
			t.Errorf("%s: errors.As does not find the cause", name)
		}
	}
}

func TestAddAppendsErrorOfDoneContextOnce(t *testing.T) {
	cause := errors.New("shutdown")
	done, cancel := context.WithCancelCause(t.Context())
	cancel(cause)
	plain, cancel := context.WithCancelCause(t.Context())
	cancel(nil)
	if err := ctxerr.Of(plain); err != context.Canceled {
		t.Errorf("Of a context without a cause = %#v, want context.Canceled itself", err)
	}
	for name, c := range map[string]struct {
		ctx       context.Context
		err       error
		unchanged bool
	}{
		"success":         {done, nil, true},
		"live context":    {t.Context(), tiers.ErrUnavailable, true},
		"result":          {done, tiers.ErrUnavailable, false},
		"only the error":  {done, context.Canceled, false},
		"only the cause":  {done, cause, false},
		"error and cause": {done, errors.Join(context.Canceled, cause), true},
		"result of Of":    {done, ctxerr.Of(done), true},
		"without a cause": {plain, tiers.ErrUnavailable, false},
	} {
		got := ctxerr.Add(c.ctx, c.err)
		if unchanged := got == c.err; unchanged != c.unchanged {
			t.Errorf("%s: Add = %v; unchanged = %t, want %t", name, got, unchanged, c.unchanged)
		}
		for _, want := range []error{c.err, c.ctx.Err(), context.Cause(c.ctx)} {
			if !c.unchanged && !errors.Is(got, want) {
				t.Errorf("%s: Add = %v, want it to match %q", name, got, want)
			}
		}
	}
}
