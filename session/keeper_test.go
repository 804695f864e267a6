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

// resumableTable records when a session is closed after it was attached again.
type resumableTable struct {
	fakeTable
	closed chan time.Time
}

func (x *resumableTable) Attach(
	_ context.Context, id tiers.SessionID, _ []byte, timeout time.Duration, _ func(error),
) (tiers.Lease, error) {
	return tiers.Lease{ID: id, Timeout: timeout}, nil
}

func (x *resumableTable) Close(ctx context.Context, l tiers.Lease) *tiers.Pending {
	x.closed <- time.Now()
	return x.fakeTable.Close(ctx, l)
}

// outageTier blocks reads until the given time.
type outageTier struct {
	tiers.Tier
	until time.Time
}

func (o outageTier) Read(ctx context.Context, _ tiers.Query) (tiers.View, error) {
	select {
	case <-time.After(time.Until(o.until)):
		return tiers.View{}, nil
	case <-ctx.Done():
		return tiers.View{}, context.Cause(ctx)
	}
}

// The close releases the session's locks, so it must not come before the end of the lease. It also
// deletes the session's registrations, which need time to move after an outage.
func TestKeeperClosesLapsedSessionAfterLeaseAndTakeover(t *testing.T) {
	const short, long = 4 * time.Second, 40 * time.Second
	for _, test := range []struct{ timeout, outage, want time.Duration }{
		{long, 0, long},
		{short, 0, short - short/10 + takeoverTime},
		{short, time.Minute, time.Minute + takeoverTime},
	} {
		faketime.Test(t, func(t *testing.T) {
			x, renewed := &resumableTable{closed: make(chan time.Time, 1)}, time.Now()
			x.setSafe(renewed.Add(test.timeout))
			tier := outageTier{until: renewed.Add(test.outage)}
			k := NewKeeper("the test", tier, x, slog.New(slog.DiscardHandler))
			defer k.Close(t.Context(), false)
			if _, err := k.Open(t.Context(), test.timeout); err != nil {
				t.Fatal(err)
			}
			select {
			case at := <-x.closed:
				if got := at.Sub(renewed); got != test.want {
					t.Errorf("timeout %v, outage %v: closed %v after the last renewal, want %v",
						test.timeout, test.outage, got, test.want)
				}
			case <-time.After(2 * test.want):
				t.Errorf("timeout %v, outage %v: the session is still open, want it closed after %v",
					test.timeout, test.outage, test.want)
			}
		})
	}
}

// Abandon does not wait for lock holders, so their locks must stay until the session expires.
func TestKeeperDoesNotCloseAbandonedSession(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		x := &resumableTable{closed: make(chan time.Time, 1)}
		k := NewKeeper("the test", outageTier{}, x, slog.New(slog.DiscardHandler))
		defer k.Close(t.Context(), false)
		s, err := k.Open(t.Context(), 10*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Abandon(t.Context(), tiers.ErrClosed); err != nil {
			t.Fatal(err)
		}
		select {
		case <-x.closed:
			t.Error("the session was closed after Abandon, want it left to expire")
		case <-time.After(time.Minute):
		}
	})
}
