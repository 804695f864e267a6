package coord

import (
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// namedWatcher is a discovery watcher and the name of its node.
type namedWatcher struct {
	where string
	*discovery.Watcher
}

// A member is partitioned together with its agents while clocks jump. Every watcher always has
// instances to pick, reports the rule that selected them, and sees all instances after healing.
// This holds on eventual and strong routes, and behind a relay.
func TestWatchersKeepInstancesDuringPartition(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 5, 3, nil)
		defer c.close()
		open := func(host, listen string, members ...string) *agent.Agent {
			a, err := agent.Open(t.Context(), agent.Config{
				Members: members, Listen: listen, Network: c.net.Host(host),
				Logger: testLogger("agent at " + host),
			})
			if err != nil {
				t.Fatal(err)
			}
			return a
		}
		// Keep the agent on the majority side. If it were attached to m1, m1 would hide its
		// instances when their heartbeats stop.
		blockAgentFromM1 := func() {
			c.net.Cut("10.0.1.1", "10.0.0.1")
			c.net.Cut("10.0.0.1", "10.0.1.1")
		}
		blockAgentFromM1()
		a := open("10.0.1.1", "", "10.0.0.2:7400", "10.0.0.3:7400")
		defer a.Close()
		near := open("10.0.2.1", "10.0.2.1:7400", "10.0.0.1:7400")
		defer near.Close()
		behind := open("10.0.2.2", "", "10.0.2.1:7400")
		defer behind.Close()
		for _, dir := range []string{"/services/api", "/strong/api"} {
			var callers []namedWatcher
			var cleanups []func()
			watch := func(where string, at discovery.Reader) {
				w, err := discovery.Follow(t.Context(), at, dir)
				if err != nil {
					t.Fatal(err)
				}
				cleanups = append(cleanups, w.Close)
				callers = append(callers, namedWatcher{where, w})
			}
			follow := func(where string, at discovery.Node) {
				for n := range 2 {
					r, err := discovery.Register(t.Context(), at, dir, discovery.Instance{
						ID: fmt.Sprint(where, n), Addr: fmt.Sprintf("%s:%d", where, n+1),
					})
					if err != nil {
						t.Fatal(err)
					}
					cleanups = append(cleanups, func() { r.Close() })
				}
				watch(where, at)
			}
			for _, m := range c.members {
				follow(m.name, m.current())
			}
			follow("agent", a)
			watch("agent of m1", near)
			watch("agent behind that", behind)
			all := func() bool {
				for _, w := range callers {
					if w.Set().Len() != 8 || w.Set().Rule() != discovery.Live {
						return false
					}
				}
				return true
			}
			until(t, "every watcher sees all instances", all)

			c.net.Partition([]string{"10.0.0.1", "10.0.2.1", "10.0.2.2"},
				[]string{"10.0.0.2", "10.0.0.3", "10.0.1.1"})
			for n := range 60 {
				if n%10 == 0 {
					c.members[n/10%3].clock.Jump(time.Hour - time.Duration(n)*2*time.Minute)
				}
				<-time.After(time.Second)
				for _, w := range callers {
					if _, err := w.Pick(); err != nil || w.Set().Len() < 6 {
						t.Fatalf("%s after %d s: %d instances at %s, Pick error %v, want at least 6",
							dir, n, w.Set().Len(),
							w.where, err)
					}
				}
			}
			for _, w := range []namedWatcher{callers[0], callers[4], callers[5]} {
				if s := w.Set(); s.Rule() != discovery.KeptCut || s.Len() != 8 {
					t.Errorf("%s at the partitioned %s: %d instances, rule %v, error %v, want 8 and KeptCut",
						dir, w.where,
						s.Len(), s.Rule(), s.Err())
				}
			}
			if s := callers[1].Set(); s.Rule() != discovery.Live || s.Len() != 6 {
				t.Errorf("%s in the majority: %d instances, rule %v, want 6 and Live",
					dir, s.Len(), s.Rule())
			}
			c.net.Heal()
			blockAgentFromM1()
			until(t, "every watcher sees all instances again", all)
			for _, end := range cleanups {
				end()
			}
		}
	})
}
