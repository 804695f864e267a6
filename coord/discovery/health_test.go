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

// patient is an instance whose health the test decides.
type patient struct {
	err    atomic.Pointer[error]
	probes atomic.Int32
}

func (p *patient) is(err error) { p.err.Store(&err) }

func (p *patient) Probe(context.Context) error {
	p.probes.Add(1)
	return *p.err.Load()
}

var errSick = errors.New("sick")

// state is what callers know of an instance.
func state(w *discovery.Watcher, id string) string {
	synctest.Wait()
	i := w.Set().Get(id)
	if i == nil {
		return "gone"
	}
	return fmt.Sprintf("%v by %q: %s", i.State, i.By, i.Why)
}

func TestMarked(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		c.put("other:1")
		w := c.watch(t)
		defer w.Close()
		var p patient
		p.is(errSick)
		r := m.register(t, discovery.Instance{Addr: "a:1", Check: discovery.Check{
			Probe: p.Probe, Every: time.Second, Failures: 2, Mark: true,
		}})
		for _, x := range []struct {
			err  error
			want string
		}{
			{errSick, `starting by "its check": sick`},
			{nil, `passing by "its check": `},
			{fmt.Errorf("%w: disk at 90%%", discovery.ErrWarning),
				`warning by "its check": warning: disk at 90%`},
			{errSick, `critical by "its check": sick`},
			{nil, `passing by "its check": `},
		} {
			p.is(x.err)
			began := time.Now()
			pass(2 * time.Second)
			if got := state(w, "a:1"); got != x.want {
				t.Errorf("%v: %s, want %s", x.err, got, x.want)
			}
			since := w.Set().Get("a:1").Since
			if x.err != errSick && (since.Before(began) || since.After(time.Now())) {
				t.Errorf("%v: since %v, want after %v", x.err, since, began)
			}
		}
		if !r.Registered() || r.Err() != nil {
			t.Errorf("registered %v, %v", r.Registered(), r.Err())
		}
		unregister(t, r)
	})
}

// An instance that is well and ill by turns is soon left out until it stays well.
func TestFlapping(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		var n, changes atomic.Int32
		var calm atomic.Bool
		r := m.register(t, discovery.Instance{Addr: "a:1", Check: discovery.Check{
			Every: time.Second, Mark: true, Probe: func(context.Context) error {
				if n.Add(1)%4 == 0 && !calm.Load() { // a check that lies every fourth time
					return errSick
				}
				return nil
			}}})
		ctx, cancel := context.WithCancel(t.Context())
		var counting sync.WaitGroup
		counting.Go(func() {
			for range w.Changes(ctx) {
				changes.Add(1)
			}
		})
		pass(10 * time.Minute)
		if n := changes.Load(); n > 20 {
			t.Errorf("callers were told of %d changes in ten minutes", n)
		}
		if got := state(w, "a:1"); !strings.HasPrefix(got, "critical") {
			t.Errorf("after ten minutes: %s", got)
		}
		calm.Store(true)
		pass(20 * time.Second)
		if got := state(w, "a:1"); !strings.HasPrefix(got, "passing") {
			t.Errorf("when it stays well: %s", got)
		}
		cancel()
		counting.Wait()
		unregister(t, r)
	})
}

// A probe that hangs is a failure, and keeps others from piling up.
func TestHangingProbe(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		var under, most atomic.Int32
		release := make(chan struct{})
		var hangs atomic.Bool
		r := m.register(t, discovery.Instance{Addr: "a:1", Check: discovery.Check{
			Every: time.Second, Probe: func(context.Context) error {
				most.Store(max(most.Load(), under.Add(1)))
				defer under.Add(-1)
				if hangs.Load() {
					<-release // whatever its context says
				}
				return nil
			}}})
		want(t, w, "a:1")
		hangs.Store(true)
		pass(2200 * time.Millisecond)
		want(t, w, "")
		if err := r.Err(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Err = %v", err)
		}
		pass(time.Hour)
		if most.Load() != 1 {
			t.Errorf("%d probes at once", most.Load())
		}
		hangs.Store(false)
		close(release)
		pass(2 * time.Second)
		want(t, w, "a:1")
		unregister(t, r)
	})
}

// The probes of many instances don't come together, also if all were registered at once.
func TestProbesSpread(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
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
		pass(time.Minute)
		mu.Lock()
		defer mu.Unlock()
		for when, n := range at {
			if n > 10 && time.Since(when) < 30*time.Second {
				t.Errorf("%d probes in the same millisecond", n)
			}
		}
	})
}

func TestHeartbeat(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		r := m.register(t, discovery.Instance{Addr: "a:1", Check: discovery.Heartbeat(time.Second)})
		for range 10 {
			want(t, w, "a:1")
			pass(900 * time.Millisecond)
			r.Heartbeat(nil)
		}
		pass(1100 * time.Millisecond)
		want(t, w, "")
		if err := r.Err(); err == nil || !strings.Contains(err.Error(), "no heartbeat for 1s") {
			t.Errorf("Err = %v", err)
		}
		r.Heartbeat(nil)
		want(t, w, "a:1")
		r.Heartbeat(errSick)
		want(t, w, "")
		if !errors.Is(r.Err(), errSick) {
			t.Errorf("Err = %v", r.Err())
		}
		unregister(t, r)
	})
}

func TestReport(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		r := m.register(t, discovery.Instance{Addr: "a:1"})
		<-w.Changed()
		changes := 0
		for n := range 1000 { // ten seconds
			r.Report(float64(n%7) / 7)
			pass(10 * time.Millisecond)
			select {
			case <-w.Changed():
				changes++
			default:
			}
		}
		if changes < 5 || changes > 11 {
			t.Errorf("%d changes in ten seconds", changes)
		}
		r.Report(0.42)
		pass(time.Second)
		r.Report(0.43)
		pass(time.Second)
		if got := w.Set().Get("a:1").Load; got != 0.42 {
			t.Errorf("a load of %v", got)
		}
		unregister(t, r)
		r.Report(1)
	})
}

// Callers see an instance drain before it goes, and are told when to do what.
func TestDrain(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		c.put("other:1")
		w := c.watch(t)
		defer w.Close()
		var p patient
		p.is(nil)
		r := m.register(t, discovery.Instance{Addr: "a:1", Check: discovery.Check{
			Probe: p.Probe, Every: 300 * time.Millisecond, Mark: true}})
		began, finished := time.Now(), time.Duration(0)
		done := make(chan error)
		go func() {
			done <- r.Drain(t.Context(), func(context.Context) error {
				finished = time.Since(began)
				return errSick
			})
		}()
		pass(900 * time.Millisecond)
		p.is(errSick) // its server does not answer checks any more
		if got := state(w, "a:1"); got != `draining by "": shutting down` {
			t.Errorf("while it drains: %s", got)
		}
		want(t, w, "a:1 other:1")
		if got := calls(t, w.Set()); len(got) != 1 {
			t.Errorf("calls go to %v", got)
		}
		pass(200 * time.Millisecond)
		want(t, w, "other:1")
		if err := <-done; !errors.Is(err, errSick) {
			t.Errorf("Drain = %v", err)
		}
		if finished != 2*time.Second {
			t.Errorf("it ended its calls after %v", finished)
		}
	})
}

// While the cluster is out of reach nobody can be told, and the calls under way get the time.
func TestDrainOutOfReach(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		r := m.register(t, discovery.Instance{Addr: "a:1"})
		c.SetUnavailable(tiers.ErrUnavailable)
		defer c.SetUnavailable(nil)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		left := time.Duration(0)
		err := r.Drain(ctx, func(ctx context.Context) error {
			end, _ := ctx.Deadline()
			left = time.Until(end)
			return nil
		})
		if !errors.Is(err, tiers.ErrUnavailable) || left < 7*time.Second {
			t.Errorf("%v left for the calls: %v", left, err)
		}
	})
}

// A crashed instance gets no calls after one interval of the callers' check, however many there
// are.
func TestCrash(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		var crashed atomic.Value
		crashed.Store("")
		for n := range 50 {
			c.put(fmt.Sprintf("h%d:1", n))
		}
		w, err := discovery.Follow(t.Context(), c.member(), service, discovery.Confirm(discovery.Check{
			Every: time.Second, Ask: func(_ context.Context, addr string) error {
				if addr == crashed.Load() {
					return errSick
				}
				return nil
			}}))
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		for n := range 20 {
			pass(time.Duration(n) * 170 * time.Millisecond)
			id := fmt.Sprintf("h%d:1", 2*n)
			began := time.Now()
			crashed.Store(id)
			for w.Set().Get(id).State != discovery.Unreachable {
				pass(10 * time.Millisecond)
			}
			if took := time.Since(began); took > 1200*time.Millisecond {
				t.Errorf("%s gets calls for %v after its crash", id, took)
			}
		}
	})
}

// This one runs on the real clock: signals come from outside a bubble.
func TestDrainAtSignal(t *testing.T) {
	t.Parallel()
	c := &cluster{Cluster: clustertest.New(memtier.Options{}), t: t}
	defer c.Stop()
	m := c.member()
	defer m.Leave()
	w := c.watch(t)
	defer w.Close()
	r := m.register(t, discovery.Instance{Addr: "a:1"})
	// So that it never ends the tests: for good, as the last one may come when this test has ended.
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
		t.Errorf("drained: %v, %v, registered %v", err, finished, r.Registered())
	}
}

// Each instance is asked once in an interval, whoever else comes and goes.
func TestConfirmKeepsItsInterval(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		const every = time.Second
		stay := []string{"b:1", "c:1", "d:1", "e:1", "f:1", "g:1", "h:1", "i:1", "j:1", "k:1"}
		c.put(stay...)
		var mu sync.Mutex
		last := make(map[string]time.Time)
		longest := time.Duration(0)
		check := discovery.Check{Every: every, Ask: func(_ context.Context, addr string) error {
			mu.Lock()
			defer mu.Unlock()
			if before, ok := last[addr]; ok && slices.Contains(stay, addr) {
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
			pass(1300 * time.Millisecond)
			c.remove("a:1")
			c.remove("z:1")
			pass(1300 * time.Millisecond)
		}
		mu.Lock()
		defer mu.Unlock()
		// Two who come take two places in the round.
		if longest > every*13/10 || len(last) != len(stay)+2 {
			t.Errorf("of %d instances, one was asked again only after %v", len(last), longest)
		}
	})
}

// An instance that is well where it runs, and out of this caller's reach, gets none of its calls.
func TestConfirm(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		c.put("a:1", "b:1", "c:1", "d:1")
		var cut sync.Map
		check := discovery.Check{Every: time.Second, Failures: 2,
			Ask: func(_ context.Context, addr string) error {
				if _, no := cut.Load(addr); no {
					return errSick
				}
				return nil
			}}
		w, err := discovery.Follow(t.Context(), c.member(), service, discovery.Confirm(check))
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		cut.Store("a:1", true)
		pass(4 * time.Second)
		if got := state(w, "a:1"); got != `unreachable by "this caller": sick` {
			t.Errorf("cut off: %s", got)
		}
		if got := calls(t, w.Set()); len(got) != 3 {
			t.Errorf("calls go to %v", got)
		}
		c.remove("a:1")
		c.put("a:1") // another one, which is no better
		pass(4 * time.Second)
		if got := state(w, "a:1"); !strings.HasPrefix(got, "unreachable") {
			t.Errorf("registered again: %s", got)
		}
		cut.Delete("a:1")
		pass(4 * time.Second)
		if got := calls(t, w.Set()); len(got) != 4 {
			t.Errorf("back, calls go to %v", got)
		}
		for _, addr := range []string{"a:1", "b:1", "c:1", "d:1"} { // the caller is cut off
			cut.Store(addr, true)
		}
		pass(4 * time.Second)
		seen(t, w, discovery.KeptLost, "a:1! b:1! c:1! d:1!")
		if got := calls(t, w.Set()); len(got) != 4 {
			t.Errorf("nobody is reached, and calls go to %v", got)
		}
	})
}

func TestConfirmSkipsInstancesWithoutPort(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		c.put("10.0.0.1", "a:1", "b:1", "c:1", "down:1")
		tcp := discovery.TCP("", time.Second)
		check := tcp
		check.Ask = func(ctx context.Context, addr string) error {
			switch addr {
			case "10.0.0.1":
				return tcp.Ask(ctx, addr) // fails before it uses the network
			case "down:1":
				return errSick
			}
			return nil
		}
		w, err := discovery.Follow(t.Context(), c.member(), service, discovery.Confirm(check))
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		pass(4 * time.Second)
		for id, want := range map[string]bool{"10.0.0.1": false, "down:1": true} {
			if got := state(w, id); strings.HasPrefix(got, "unreachable") != want {
				t.Errorf("%s is %s; want unreachable: %t", id, got, want)
			}
		}
	})
}
