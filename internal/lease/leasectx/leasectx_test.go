package leasectx

import (
	"context"
	"errors"
	"testing"
)

var errLapsed = errors.New("lapsed")

func TestDerivedContextsKeepCheckAndMark(t *testing.T) {
	for name, derive := range map[string]func(t *testing.T, held context.Context) context.Context{
		"WithCancel": func(t *testing.T, held context.Context) context.Context {
			ctx, cancel := WithCancel(held)
			t.Cleanup(func() { cancel(nil) })
			return ctx
		},
		"parent of Join": func(t *testing.T, held context.Context) context.Context {
			ctx, stop := Join(held, t.Context())
			t.Cleanup(stop)
			return ctx
		},
		"other of Join": func(t *testing.T, held context.Context) context.Context {
			ctx, stop := Join(t.Context(), held)
			t.Cleanup(stop)
			return ctx
		},
	} {
		t.Run(name, func(t *testing.T) {
			lapsed := false
			inner, cancel := context.WithCancelCause(t.Context())
			ctx := derive(t, Held(inner, func() {
				if lapsed {
					cancel(errLapsed)
				}
			}))
			if err := ctx.Err(); err != nil {
				t.Fatalf("Err() during the lease = %v, want nil", err)
			}
			if !HeldBy(ctx) {
				t.Error("HeldBy during the lease = false, want true")
			}

			lapsed = true
			if cause := context.Cause(ctx); !errors.Is(cause, errLapsed) {
				t.Errorf("cause after the lease = %v, want %v", cause, errLapsed)
			}
			if HeldBy(ctx) {
				t.Error("HeldBy after the lease = true, want false")
			}
		})
	}
}

func TestJoinCancelsChildrenImmediatelyIfOtherIsDone(t *testing.T) {
	other, cancel := context.WithCancelCause(t.Context())
	cancel(errLapsed)
	ctx, stop := Join(t.Context(), other)
	defer stop()
	child, cancelChild := context.WithCancel(ctx)
	defer cancelChild()
	if cause := context.Cause(child); !errors.Is(cause, errLapsed) {
		t.Errorf("cause = %v, want %v", cause, errLapsed)
	}
}

// expiredContext is a custom context, whose children are canceled by a goroutine.
type expiredContext struct {
	context.Context
	done chan struct{}
}

func (c expiredContext) Done() <-chan struct{} { return c.done }

func (c expiredContext) Err() error {
	select {
	case <-c.done:
		return context.DeadlineExceeded
	default:
		return nil
	}
}

func TestJoinKeepsErrorOfCustomParent(t *testing.T) {
	parent := expiredContext{context.Background(), make(chan struct{})}
	ctx, stop := Join(parent, t.Context())
	defer stop()
	close(parent.done)
	<-ctx.Done()
	if err := ctx.Err(); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Err() = %v, want context.DeadlineExceeded", err)
	}
}
