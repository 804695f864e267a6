package session

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// slowTable blocks Open until ready is closed.
type slowTable struct {
	fakeTable
	ready chan struct{}
}

func (x *slowTable) Open(
	ctx context.Context, timeout time.Duration, disconnect func(error),
) (tiers.Lease, error) {
	select {
	case <-x.ready:
		return x.fakeTable.Open(ctx, timeout, disconnect)
	case <-ctx.Done():
		return tiers.Lease{}, context.Cause(ctx)
	}
}

// A caller that waits for another caller's Open returns when its own context ends.
func TestSharedReturnsWhenCallerContextEnds(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		x := &slowTable{ready: make(chan struct{})}
		k := NewKeeper("the test", nil, x, slog.New(slog.DiscardHandler))
		first := make(chan *Session, 1)
		go func() {
			s, err := k.Shared(t.Context(), 10*time.Second)
			if err != nil {
				t.Error(err)
			}
			first <- s
		}()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		_, err := k.Shared(ctx, 10*time.Second)
		if took := time.Since(start); !errors.Is(err, context.DeadlineExceeded) ||
			took != time.Second {
			t.Errorf("Shared() returned after %v with %v, want DeadlineExceeded after 1s", took, err)
		}
		close(x.ready)
		if s, err := k.Shared(t.Context(), 10*time.Second); err != nil || s != <-first {
			t.Errorf("Shared() = %v, %v; want the first caller's session", s, err)
		}
		k.Close(t.Context(), false)
	})
}
