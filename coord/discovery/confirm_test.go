package discovery_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
)

// With Confirm, the watcher probes the instances itself. There are so many that sequential probes
// would exceed the interval.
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
