package limits_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// An agent at its session limit must wait to open another session. It keeps its existing sessions
// and locks, even when its member crashes.
func TestSessionLimitRejectsOnlyNewSessions(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newGatedCluster(t, 3)
		gate, noisy, quiet := c.gate, c.noisy, c.quiet
		held, err := lock.New(noisy, "/lock").Acquire(t.Context()) // opens the first session
		if err != nil {
			t.Fatal(err)
		}
		// open also returns the elapsed time.
		open := func(ctx context.Context, a *agent.Agent) (*coord.Session, time.Duration, error) {
			began := time.Now()
			s, err := a.NewSession(ctx, 10*time.Second)
			return s, time.Since(began), err
		}
		set := func(limit int) {
			t.Helper()
			err := gate.Set([]limits.Limit{{Client: c.noisyHost, Sessions: limit}})
			if err != nil {
				t.Fatal(err)
			}
		}
		limited := func(err error) bool {
			var no *tiers.LimitedError
			return errors.As(err, &no) && no.Limit == "client="+c.noisyHost && no.After > 0
		}
		set(3)
		var all []*coord.Session
		for range 2 {
			s, took, err := open(t.Context(), noisy)
			if err != nil || took > time.Second {
				t.Fatalf("NewSession within the limit took %v and returned %v, want success within 1s",
					took, err)
			}
			all = append(all, s)
		}
		if _, took, err := open(t.Context(), noisy); !limited(err) ||
			took.Round(time.Second) != tiers.MaxThrottleDelay {
			t.Errorf("fourth NewSession took %v and returned %v, want a LimitedError after MaxThrottleDelay",
				took, err)
		}
		short, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if _, took, err := open(short, noisy); !limited(err) || took != 2*time.Second ||
			!errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("fourth NewSession with a 2s deadline took %v and returned %v, want a LimitedError after 2s",
				took, err)
		}
		if _, took, err := open(t.Context(), quiet); err != nil || took > time.Second {
			t.Errorf("NewSession of another agent took %v and returned %v, want success within 1s",
				took, err)
		}
		client, err := noisy.Sessions().Open(sideband.ForClient(t.Context()), 10*time.Second,
			func(error) {})
		if err != nil {
			t.Errorf("Open for a ZooKeeper client, which is limited separately: %v", err)
		}
		noisy.Sessions().Detach(client)
		time.AfterFunc(2*time.Second, func() {
			if err := all[0].Close(context.Background()); err != nil {
				t.Error(err)
			}
		})
		s, took, err := open(t.Context(), noisy)
		if err != nil || took < 2*time.Second || took > 3*time.Second {
			t.Fatalf("NewSession took %v and returned %v, want success when another session closes after 2s",
				took, err)
		}

		// Existing sessions fail over even if they exceed a lowered limit.
		set(1)
		c.crashNoisyMember()
		time.Sleep(20 * time.Second) // two session timeouts
		for _, x := range []context.Context{held.Context(), all[1].Context(), s.Context()} {
			if x.Err() != nil {
				t.Errorf("session ended with cause %v, want it live", context.Cause(x))
			}
		}
		if n := gate.Counts(time.Now())[0].HasSessions; n != 3 {
			t.Errorf("%d sessions are counted, want 3", n)
		}
		if _, _, err := open(t.Context(), noisy); !limited(err) {
			t.Errorf("NewSession beyond the lowered limit = %v, want a LimitedError", err)
		}
	})
}
