package discovery_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
)

// fakeProbe is a health probe whose result the test sets.
type fakeProbe struct {
	err    atomic.Pointer[error]
	probes atomic.Int32
}

func (p *fakeProbe) setResult(err error) { p.err.Store(&err) }

func (p *fakeProbe) Probe(context.Context) error {
	p.probes.Add(1)
	return *p.err.Load()
}

var errUnhealthy = errors.New("unhealthy")

// describeState returns an instance's state, author and reason as the watcher reports them.
func describeState(w *discovery.Watcher, id string) string {
	synctest.Wait()
	i := w.Set().Get(id)
	if i == nil {
		return "missing"
	}
	return fmt.Sprintf("%v by %q: %s", i.State, i.By, i.Why)
}

// With Check.Mark, a failing health check changes the instance's state instead of unregistering it.
func TestCheckWithMarkPublishesState(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		c.put("other:1")
		w := c.watch(t)
		defer w.Close()
		var p fakeProbe
		p.setResult(errUnhealthy)
		r := m.register(t, discovery.Instance{Addr: "a:1", Check: discovery.Check{
			Probe: p.Probe, Every: time.Second, Failures: 2, Mark: true,
		}})
		for _, x := range []struct {
			err  error
			want string
		}{
			{errUnhealthy, `starting by "its check": unhealthy`},
			{nil, `passing by "its check": `},
			{fmt.Errorf("%w: disk at 90%%", discovery.ErrWarning),
				`warning by "its check": warning: disk at 90%`},
			{errUnhealthy, `critical by "its check": unhealthy`},
			{nil, `passing by "its check": `},
		} {
			p.setResult(x.err)
			began := time.Now()
			advance(2 * time.Second)
			if got := describeState(w, "a:1"); got != x.want {
				t.Errorf("state after probe result %v = %s, want %s", x.err, got, x.want)
			}
			since := w.Set().Get("a:1").Since
			if x.err != errUnhealthy && (since.Before(began) || since.After(time.Now())) {
				t.Errorf("Since after probe result %v = %v, want after %v", x.err, since, began)
			}
		}
		if !r.Registered() || r.Err() != nil {
			t.Errorf("Registered() = %v, Err() = %v, want true, nil", r.Registered(), r.Err())
		}
		unregister(t, r)
	})
}

func TestFlappingInstanceStaysCriticalUntilStable(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		var n, changes atomic.Int32
		var stable atomic.Bool
		r := m.register(t, discovery.Instance{Addr: "a:1", Check: discovery.Check{
			Every: time.Second, Mark: true, Probe: func(context.Context) error {
				if n.Add(1)%4 == 0 && !stable.Load() { // every fourth probe fails
					return errUnhealthy
				}
				return nil
			}}})
		ctx, cancel := context.WithCancel(t.Context())
		var counter sync.WaitGroup
		counter.Go(func() {
			for range w.Changes(ctx) {
				changes.Add(1)
			}
		})
		advance(10 * time.Minute)
		if n := changes.Load(); n > 20 {
			t.Errorf("changes in 10 minutes = %d, want at most 20", n)
		}
		if got := describeState(w, "a:1"); !strings.HasPrefix(got, "critical") {
			t.Errorf("state while flapping = %s, want critical", got)
		}
		stable.Store(true)
		advance(20 * time.Second)
		if got := describeState(w, "a:1"); !strings.HasPrefix(got, "passing") {
			t.Errorf("state after stabilizing = %s, want passing", got)
		}
		cancel()
		counter.Wait()
		unregister(t, r)
	})
}

func TestHangingProbeFailsAndIsNotRunConcurrently(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		var running, maxRunning atomic.Int32
		release := make(chan struct{})
		var hangs atomic.Bool
		r := m.register(t, discovery.Instance{Addr: "a:1", Check: discovery.Check{
			Every: time.Second, Probe: func(context.Context) error {
				maxRunning.Store(max(maxRunning.Load(), running.Add(1)))
				defer running.Add(-1)
				if hangs.Load() {
					<-release // ignores its context
				}
				return nil
			}}})
		wantInstances(t, w, "a:1")
		hangs.Store(true)
		advance(11200 * time.Millisecond) // the interval, the timeout and the time to return
		wantInstances(t, w, "")
		if err := r.Err(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Err() = %v, want DeadlineExceeded", err)
		}
		advance(time.Hour)
		if maxRunning.Load() != 1 {
			t.Errorf("concurrent probes = %d, want 1", maxRunning.Load())
		}
		hangs.Store(false)
		close(release)
		advance(2 * time.Second)
		wantInstances(t, w, "a:1")
		unregister(t, r)
	})
}

func TestProbesOfSimultaneousRegistrationsAreSpreadOut(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		var mu sync.Mutex
		at := make(map[time.Time]int)
		for n := range 50 {
			r := m.register(t, discovery.Instance{ID: fmt.Sprint(n), Check: discovery.Check{
				Every: time.Second, Probe: func(context.Context) error {
					mu.Lock()
					at[time.Now().Truncate(time.Millisecond)]++
					mu.Unlock()
					return nil
				}}})
			defer unregister(t, r)
		}
		advance(time.Minute)
		mu.Lock()
		defer mu.Unlock()
		for when, n := range at {
			if n > 10 && time.Since(when) < 30*time.Second {
				t.Errorf("probes in one millisecond = %d, want at most 10", n)
			}
		}
	})
}

func TestInstanceIsRegisteredOnlyWhileHeartbeatsAreHealthy(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		r := m.register(t, discovery.Instance{Addr: "a:1", Check: discovery.Heartbeat(time.Second)})
		for range 10 {
			wantInstances(t, w, "a:1")
			advance(900 * time.Millisecond)
			r.Heartbeat(nil)
		}
		advance(1100 * time.Millisecond)
		wantInstances(t, w, "")
		if err := r.Err(); err == nil || !strings.Contains(err.Error(), "no heartbeat for 1s") {
			t.Errorf("Err() = %v, want a missed heartbeat", err)
		}
		r.Heartbeat(nil)
		wantInstances(t, w, "a:1")
		r.Heartbeat(errUnhealthy)
		wantInstances(t, w, "")
		if !errors.Is(r.Err(), errUnhealthy) {
			t.Errorf("Err() = %v, want %v", r.Err(), errUnhealthy)
		}
		unregister(t, r)
	})
}

func TestLoadReportsAreThrottled(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		r := m.register(t, discovery.Instance{Addr: "a:1"})
		<-w.Changed()
		changes := 0
		for n := range 1000 { // ten seconds
			r.Report(float64(n%7) / 7)
			advance(10 * time.Millisecond)
			select {
			case <-w.Changed():
				changes++
			default:
			}
		}
		if changes < 5 || changes > 11 {
			t.Errorf("changes in 10 seconds = %d, want 5 to 11", changes)
		}
		r.Report(0.42)
		advance(time.Second)
		r.Report(0.43)
		advance(time.Second)
		if got := w.Set().Get("a:1").Load; got != 0.42 {
			t.Errorf("Load = %v, want 0.42 because the next change is too small to publish", got)
		}
		unregister(t, r)
		r.Report(1)
	})
}

func TestDefaultProbeTimeoutIsLongerUntilProbeFails(t *testing.T) {
	const s = time.Second
	for name, x := range map[string]struct {
		check discovery.Check
		want  [4]time.Duration // only the second probe fails
	}{
		"default":      {discovery.Check{Every: s / 2}, [...]time.Duration{s, 10 * s, s, 10 * s}},
		"mark":         {discovery.Check{Mark: true}, [...]time.Duration{5 * s, 10 * s, 5 * s, 10 * s}},
		"two failures": {discovery.Check{Failures: 2}, [...]time.Duration{5 * s, 10 * s, 5 * s, 10 * s}},
		"rare":         {discovery.Check{Every: 15 * s}, [...]time.Duration{15 * s, 15 * s, 15 * s, 15 * s}},
		"explicit":     {discovery.Check{Timeout: s}, [...]time.Duration{s, s, s, s}},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				m := c.member()
				defer m.Leave()
				var got [4]time.Duration
				probes := 0
				check := x.check // the tiers run in parallel
				check.Probe = func(ctx context.Context) error {
					if deadline, _ := ctx.Deadline(); probes < len(got) {
						got[probes] = time.Until(deadline)
					}
					probes++
					if probes == 2 {
						return errUnhealthy
					}
					return nil
				}

				r := m.register(t, discovery.Instance{Addr: "a:1", Check: check})
				advance(time.Minute)
				unregister(t, r)
				if got != x.want {
					t.Errorf("probe timeouts = %v, want %v", got, x.want)
				}
			})
		})
	}
}

func TestSlowInstanceStaysAndHungInstanceLeaves(t *testing.T) {
	const s = time.Second
	for name, x := range map[string]struct {
		check   discovery.Check
		latency time.Duration // of the probes of the busy instance
		want    time.Duration // from the start of the first hanging probe to the deregistration
	}{
		"one failure":    {discovery.Check{Every: s}, 9 * s, 10 * s},
		"three failures": {discovery.Check{Every: s, Failures: 3}, 9 * s, 10*s + 2*(s+s)},
		"five failures":  {discovery.Check{Every: 2 * s, Failures: 5}, 9 * s, 10*s + 4*(2*s+2*s)},
		"explicit": {discovery.Check{Every: s, Failures: 3, Timeout: 4 * s}, 3 * s,
			4*s + 2*(s+4*s)},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				m := c.member()
				defer m.Leave()
				var latency atomic.Int64
				hanging := make(chan struct{})
				reportHang := sync.OnceFunc(func() { close(hanging) })
				check := x.check // the tiers run in parallel
				check.Probe = func(ctx context.Context) error {
					d := time.Duration(latency.Load())
					if d == time.Hour {
						reportHang()
					}
					select {
					case <-time.After(d):
					case <-ctx.Done():
					}
					return ctx.Err()
				}
				r := m.register(t, discovery.Instance{Addr: "a:1", Check: check})
				defer unregister(t, r)

				latency.Store(int64(x.latency))
				advance(time.Minute)
				if !r.Registered() {
					t.Fatalf("the busy instance was deregistered: %v", r.Err())
				}

				latency.Store(int64(time.Hour))
				<-hanging
				advance(x.want * 9 / 10) // each interval may be 10% shorter
				if !r.Registered() {
					t.Errorf("the hung instance left within %v, want about %v", x.want*9/10, x.want)
				}
				advance(x.want/10 + 100*time.Millisecond)
				if r.Registered() {
					t.Errorf("the hung instance is still registered after %v", x.want)
				}
			})
		})
	}
}

func TestEachTTLWithoutHeartbeatCountsAsFailure(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		r := m.register(t, discovery.Instance{Addr: "a:1",
			Check: discovery.Check{TTL: time.Second, Failures: 3}})
		defer unregister(t, r)

		advance(2500 * time.Millisecond)
		wantInstances(t, w, "a:1")
		advance(time.Second)
		wantInstances(t, w, "")
	})
}

func TestFailingCheckAppliesAfterApplicationEndsDrain(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		var p fakeProbe
		p.setResult(nil)
		r := m.register(t, discovery.Instance{Addr: "a:1",
			Check: discovery.Check{Probe: p.Probe, Every: time.Second, Mark: true}})
		defer unregister(t, r)

		p.setResult(errUnhealthy)
		for _, state := range []discovery.State{discovery.Draining, discovery.Passing} {
			requireNoError(t, r.Update(t.Context(), func(i *discovery.Instance) { i.State = state }))
			advance(2 * time.Second)
		}
		if got, want := describeState(w, "a:1"), `critical by "its check": unhealthy`; got != want {
			t.Errorf("state = %s, want %s", got, want)
		}
	})
}
