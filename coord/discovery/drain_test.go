package discovery_test

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/platform"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestDrainSetsDrainingStateThenUnregistersThenRunsCallback(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		c.put("other:1")
		w := c.watch(t)
		defer w.Close()
		var p fakeProbe
		p.setResult(nil)
		r := m.register(t, discovery.Instance{Addr: "a:1", Check: discovery.Check{
			Probe: p.Probe, Every: 300 * time.Millisecond, Mark: true}})
		began, finished := time.Now(), time.Duration(0)
		done := make(chan error)
		go func() {
			done <- r.Drain(t.Context(), func(context.Context) error {
				finished = time.Since(began)
				return errUnhealthy
			})
		}()
		advance(900 * time.Millisecond)
		p.setResult(errUnhealthy) // a failing check must not replace the draining state
		if got := describeState(w, "a:1"); got != `draining by "": shutting down` {
			t.Errorf("state during Drain = %s, want draining", got)
		}
		wantInstances(t, w, "a:1 other:1")
		if got := pickedIDs(t, w.Set()); len(got) != 1 {
			t.Errorf("picked instances = %v, want only other:1", got)
		}
		advance(200 * time.Millisecond)
		wantInstances(t, w, "other:1")
		if err := <-done; !errors.Is(err, errUnhealthy) {
			t.Errorf("Drain() = %v, want the callback's error", err)
		}
		if finished != 2*time.Second {
			t.Errorf("the callback ran after %v, want 2s", finished)
		}
	})
}

func TestDrainLeavesTimeForShutdownCallbackDuringOutage(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		r := m.register(t, discovery.Instance{Addr: "a:1"})
		c.SetUnavailable(tiers.ErrUnavailable)
		defer c.SetUnavailable(nil)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		remaining := time.Duration(0)
		err := r.Drain(ctx, func(ctx context.Context) error {
			end, _ := ctx.Deadline()
			remaining = time.Until(end)
			return nil
		})
		if !errors.Is(err, tiers.ErrUnavailable) || remaining < 7*time.Second {
			t.Errorf("time left for the callback = %v, Drain() = %v, want at least 7s and ErrUnavailable",
				remaining, err)
		}
	})
}

// TestDrainAtSignalDrainsOnInterrupt uses real time, because signals come from outside a synctest
// bubble.
func TestDrainAtSignalDrainsOnInterrupt(t *testing.T) {
	platform.SkipOnWindows(t, "a process cannot send itself a signal")
	t.Parallel()
	c := &cluster{Cluster: clustertest.New(memtier.Options{}), t: t}
	defer c.Stop()
	m := c.member()
	defer m.Leave()
	w := c.watch(t)
	defer w.Close()
	r := m.register(t, discovery.Instance{Addr: "a:1"})
	// Keep the signal from terminating the test binary. The handler is never removed, because the
	// last signal may arrive after this test has returned.
	signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	self, err := os.FindProcess(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	finished, drained := false, make(chan error, 1)
	go func() {
		drained <- r.DrainAtSignal(t.Context(), time.Minute, func(ctx context.Context) error {
			finished = true
			return ctx.Err()
		})
	}()
	for again := time.NewTicker(50 * time.Millisecond); ; {
		if err := self.Signal(os.Interrupt); err != nil {
			t.Fatal(err)
		}
		select {
		case err = <-drained:
		case <-again.C:
			continue
		}
		break
	}
	if err != nil || !finished || r.Registered() {
		t.Errorf("DrainAtSignal() = %v, callback ran: %v, registered: %v, want nil, true, false",
			err, finished, r.Registered())
	}
}
