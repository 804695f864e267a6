package ctxerr_test

import (
	"context"
	"errors"
	"io/fs"
	"testing"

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
