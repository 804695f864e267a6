package discovery_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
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
		advance(2200 * time.Millisecond)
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

func TestHeartbeatControlsRegistration(t *testing.T) {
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

func TestDrainMarksThenUnregistersThenFinishes(t *testing.T) {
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

func TestDrainLeavesTimeForCallbackWhileUnavailable(t *testing.T) {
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

// TestConfirmDetectsCrashWithinOneInterval has enough instances to expose sequential checks.
func TestConfirmDetectsCrashWithinOneInterval(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		var crashed atomic.Value
		crashed.Store("")
		for n := range 50 {
			c.put(fmt.Sprintf("h%d:1", n))
		}
		w, err := discovery.Follow(t.Context(), c.member(), service, discovery.Confirm(discovery.Check{
			Every: time.Second, Ask: func(_ context.Context, addr string) error {
				if addr == crashed.Load() {
					return errUnhealthy
				}
				return nil
			}}))
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		for n := range 20 {
			advance(time.Duration(n) * 170 * time.Millisecond)
			id := fmt.Sprintf("h%d:1", 2*n)
			began := time.Now()
			crashed.Store(id)
			for w.Set().Get(id).State != discovery.Unreachable {
				advance(10 * time.Millisecond)
			}
			if took := time.Since(began); took > 1200*time.Millisecond {
				t.Errorf("%s became unreachable %v after its crash, want at most 1.2s", id, took)
			}
		}
	})
}

// TestDrainAtSignalDrainsOnInterrupt uses real time, because signals come from outside a synctest
// bubble.
func TestDrainAtSignalDrainsOnInterrupt(t *testing.T) {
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

func TestConfirmKeepsIntervalWhileInstancesChange(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		const every = time.Second
		permanent := []string{"b:1", "c:1", "d:1", "e:1", "f:1", "g:1", "h:1", "i:1", "j:1", "k:1"}
		c.put(permanent...)
		var mu sync.Mutex
		last := make(map[string]time.Time)
		longest := time.Duration(0)
		check := discovery.Check{Every: every, Ask: func(_ context.Context, addr string) error {
			mu.Lock()
			defer mu.Unlock()
			if before, ok := last[addr]; ok && slices.Contains(permanent, addr) {
				longest = max(longest, time.Since(before))
			}
			last[addr] = time.Now()
			return nil
		}}
		w, err := discovery.Follow(t.Context(), c.member(), service, discovery.Confirm(check))
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		for range 30 {
			c.put("a:1", "z:1")
			advance(1300 * time.Millisecond)
			c.remove("a:1")
			c.remove("z:1")
			advance(1300 * time.Millisecond)
		}
		mu.Lock()
		defer mu.Unlock()
		// The two additional instances delay a round by two slots.
		if longest > every*13/10 || len(last) != len(permanent)+2 {
			t.Errorf("checked %d instances with a longest interval of %v, want 12 and at most 1.3s",
				len(last), longest)
		}
	})
}

func TestConfirmExcludesInstancesThatCallerCannotReach(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.put("a:1", "b:1", "c:1", "d:1")
		var unreachable sync.Map
		check := discovery.Check{Every: time.Second, Failures: 2,
			Ask: func(_ context.Context, addr string) error {
				if _, no := unreachable.Load(addr); no {
					return errUnhealthy
				}
				return nil
			}}
		w, err := discovery.Follow(t.Context(), c.member(), service, discovery.Confirm(check))
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		unreachable.Store("a:1", true)
		advance(4 * time.Second)
		if got := describeState(w, "a:1"); got != `unreachable by "this caller": unhealthy` {
			t.Errorf("state = %s, want unreachable by this caller", got)
		}
		if got := pickedIDs(t, w.Set()); len(got) != 3 {
			t.Errorf("picked instances = %v, want 3", got)
		}
		c.remove("a:1")
		c.put("a:1") // a new registration at the same unreachable address
		advance(4 * time.Second)
		if got := describeState(w, "a:1"); !strings.HasPrefix(got, "unreachable") {
			t.Errorf("state after registering again = %s, want unreachable", got)
		}
		unreachable.Delete("a:1")
		advance(4 * time.Second)
		if got := pickedIDs(t, w.Set()); len(got) != 4 {
			t.Errorf("picked instances after recovery = %v, want 4", got)
		}
		for _, addr := range []string{"a:1", "b:1", "c:1", "d:1"} { // the caller is partitioned
			unreachable.Store(addr, true)
		}
		advance(4 * time.Second)
		wantSet(t, w, discovery.KeptLost, "a:1! b:1! c:1! d:1!")
		if got := pickedIDs(t, w.Set()); len(got) != 4 {
			t.Errorf("picked instances while all are unreachable = %v, want all 4", got)
		}
	})
}

func TestConfirmSkipsInstancesWithoutPort(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.put("10.0.0.1", "a:1", "b:1", "c:1", "down:1")
		tcp := discovery.TCP("", time.Second)
		check := tcp
		check.Ask = func(ctx context.Context, addr string) error {
			switch addr {
			case "10.0.0.1":
				return tcp.Ask(ctx, addr) // fails before it uses the network
			case "down:1":
				return errUnhealthy
			}
			return nil
		}
		w, err := discovery.Follow(t.Context(), c.member(), service, discovery.Confirm(check))
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		advance(4 * time.Second)
		for id, want := range map[string]bool{"10.0.0.1": false, "down:1": true} {
			if got := describeState(w, id); strings.HasPrefix(got, "unreachable") != want {
				t.Errorf("%s is %s; want unreachable: %t", id, got, want)
			}
		}
	})
}
