package coord

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/tiers"
)

// TestSessionsTooMany: a program that opens one session after the other waits for room. It keeps
// those that it has, and their locks, also when their member dies.
func TestSessionsTooMany(t *testing.T) {
	disks := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		gate := new(limits.Gate)
		c := newLifeCluster(t, 1, 3, disks, func(c *Config) { c.Limits = gate })
		defer c.close()
		noisy, quiet := openAgent(t, c, 0, agent.TLS{}), openAgent(t, c, 1, agent.TLS{})
		defer noisy.Close()
		defer quiet.Close()
		held, err := lock.New(noisy, "/lock").Acquire(t.Context()) // in the first session
		if err != nil {
			t.Fatal(err)
		}
		// open returns how long it took.
		open := func(ctx context.Context, a *agent.Agent) (*Session, time.Duration, error) {
			begun := time.Now()
			s, err := a.NewSession(ctx, 10*time.Second)
			return s, time.Since(begun), err
		}
		set := func(most int) {
			t.Helper()
			err := gate.Set([]limits.Limit{{Client: "10.0.1.1", Sessions: most}})
			if err != nil {
				t.Fatal(err)
			}
		}
		limited := func(err error) bool {
			var no *tiers.LimitedError
			return errors.As(err, &no) && no.Limit == "client=10.0.1.1" && no.After > 0
		}
		set(3)
		var all []*Session
		for range 2 {
			s, took, err := open(t.Context(), noisy)
			if err != nil || took > time.Second {
				t.Fatalf("there is room for three, and after %v: %v", took, err)
			}
			all = append(all, s)
		}
		if _, took, err := open(t.Context(), noisy); !limited(err) ||
			took.Round(time.Second) != tiers.MaxThrottleDelay {
			t.Errorf("a fourth, after %v: %v", took, err)
		}
		short, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if _, took, err := open(short, noisy); !limited(err) || took != 2*time.Second ||
			!errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a fourth, for two seconds, after %v: %v", took, err)
		}
		if _, took, err := open(t.Context(), quiet); err != nil || took > time.Second {
			t.Errorf("another program, after %v: %v", took, err)
		}
		client, err := noisy.Sessions().Open(tiers.ForClient(t.Context()), 10*time.Second,
			func(error) {})
		if err != nil {
			t.Errorf("a client that is held back elsewhere: %v", err)
		}
		noisy.Sessions().Detach(client)
		time.AfterFunc(2*time.Second, func() {
			if err := all[0].Close(context.Background()); err != nil {
				t.Error(err)
			}
		})
		s, took, err := open(t.Context(), noisy)
		if err != nil || took < 2*time.Second || took > 3*time.Second {
			t.Fatalf("one was closed after two seconds; after %v: %v", took, err)
		}

		// There are more than a new limit allows, and all of them go on at another member.
		set(1)
		c.Kill(noisy.Member(), 0)
		time.Sleep(20 * time.Second) // two session timeouts
		for _, x := range []context.Context{held.Context(), all[1].Context(), s.Context()} {
			if x.Err() != nil {
				t.Errorf("a session has ended: %v", context.Cause(x))
			}
		}
		if n := gate.Counts(time.Now())[0].HasSessions; n != 3 {
			t.Errorf("%d sessions are counted, want 3", n)
		}
		if _, _, err := open(t.Context(), noisy); !limited(err) {
			t.Errorf("one more: %v", err)
		}
	})
}
