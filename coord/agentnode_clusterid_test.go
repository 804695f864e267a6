package coord

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

// openAgent starts an agent on host. It also serves as a relay on port 7400.
func (c *testCluster) openAgent(host, dir string, members ...string) *agent.Agent {
	c.t.Helper()
	a, err := agent.Open(c.t.Context(), agent.Config{
		Members: members, Dir: dir, Listen: host + ":7400", Network: c.net.Host(host),
	})
	failOnError(c.t, err)
	c.t.Cleanup(func() { _ = a.Close() }) // the test may have closed it
	return a
}

// startStrayCluster starts a single-member cluster on host, in which /site is "theirs".
func startStrayCluster(t *testing.T, network *simnet.Net, host string) *Node {
	cfg := Config{
		Name: "stray", Dir: t.TempDir(), Bind: host + ":7400", Network: simnet.New(2).Host(host),
	}
	// Bootstrap in isolation, or the members that know this address would recruit the empty node.
	n := openNode(t, cfg)
	ready(t, n)
	putValue(t, n, "/site", "theirs")
	failOnError(t, n.Close())
	network.Up(host)
	cfg.Network = network.Host(host)
	n = openNode(t, cfg)
	ready(t, n)
	return n
}

func TestAgentIgnoresOtherClusterAtCrashedMembersAddress(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, 3, nil)
		defer c.close()
		putValue(t, c.members[0].current(), "/site", "ours")
		reused, dir := c.addresses()[0], t.TempDir()
		agents := map[string]data.Tree{"relay": c.openAgent("10.0.1.1", "", reused)}
		agents["behind relay"] = c.openAgent("10.0.1.2", "", "10.0.1.1:7400")
		failOnError(t, c.openAgent("10.0.1.3", dir, reused).Close())

		c.Kill("m1", 0)
		c.starts.Wait()
		defer startStrayCluster(t, c.net, "10.0.0.1").Close()
		agents["restarted"] = c.openAgent("10.0.1.3", dir, reused)
		for i := range 8 {
			host := fmt.Sprint("10.0.2.", i+1)
			agents["new at "+host] = c.openAgent(host, "", c.addresses()...)
		}
		expect := func(want string) {
			t.Helper()
			<-time.After(30 * time.Second)
			for name, a := range agents {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				if got, _, err := data.Get(ctx, a, "/site"); string(got) != want {
					t.Errorf("agent %q read %q, %v; want %q", name, got, err, want)
				}
				cancel()
			}
		}
		expect("ours")
		c.Kill("m2", 0)
		c.Kill("m3", 0)
		expect("")
		restarted := agents["restarted"].(*agent.Agent)
		if err := restarted.ReadyErr(); !strings.Contains(fmt.Sprint(err), "cluster ID mismatch") {
			t.Errorf("ReadyErr = %v, want a cluster ID mismatch", err)
		}
		failOnError(t, c.Start("m2"))
		failOnError(t, c.Start("m3"))
		expect("ours")
		failOnError(t, restarted.ReadyErr())
	})
}

// A new cluster replaces all members at the same addresses. The agent connects to it, and drops the
// cached data and locks of the previous cluster.
func TestAgentAdoptsRebuiltCluster(t *testing.T) {
	t.Parallel()
	for _, topology := range []string{"direct", "relay"} {
		if longtest.Level1() && topology != "relay" {
			continue
		}
		t.Run(topology, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) { testAdoption(t, topology == "relay") })
		})
	}
}

func testAdoption(t *testing.T, relayed bool) {
	c := newTestCluster(t, 1, 3, nil)
	defer c.close()
	ctx, old := t.Context(), c.members[0].current()
	for range 100 { // raises the zxids above those of the rebuilt cluster
		putValue(t, old, "/config/limit", "2")
	}
	putValue(t, old, "/config/dropped", "2")
	putValue(t, old, "/services/api/10.9.9.9:80", "10.9.9.9:80")
	a := c.openAgent("10.0.1.1", t.TempDir(), c.addresses()...)
	if relayed {
		a = c.openAgent("10.0.1.2", "", "10.0.1.1:7400")
	}
	limit, err := config.Bind[int](ctx, a, "/config/limit", config.JSON)
	failOnError(t, err)
	defer limit.Close()
	dropped, err := config.Bind(ctx, a, "/config/dropped", config.JSON, config.WithDefault(7))
	failOnError(t, err)
	defer dropped.Close()
	service, err := discovery.Watch(ctx, a, "/services/api")
	failOnError(t, err)
	defer service.Close()
	held, err := lock.New(a, "/locks/one").Acquire(ctx)
	failOnError(t, err)
	var watched, watchedByFeed atomic.Value
	watch := func(value *atomic.Value, opts ...data.Option) {
		for ev := range data.Watch(ctx, a, "/config/limit", opts...) {
			if ev.Kind == data.Present {
				value.Store(string(ev.Value))
			}
		}
	}
	go watch(&watched)
	go watch(&watchedByFeed, data.Recursive())
	expect := func(want string) {
		t.Helper()
		<-time.After(30 * time.Second)
		if got := watchedByFeed.Load(); got != watched.Load() {
			t.Errorf("value of the recursive watch = %v, want %v", got, watched.Load())
		}
		got := fmt.Sprintf("limit=%v watched=%v dropped=%v instances=%d locked=%v", limit.Load(),
			watched.Load(), dropped.Load(), service.Set().Len(), held.Context().Err() == nil)
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	expect("limit=2 watched=2 dropped=2 instances=1 locked=true")

	for _, m := range c.members {
		c.Kill(m.name, 0)
	}
	c.starts.Wait()
	rebuilt := newStoppedCluster(t, 2, 3, nil)
	rebuilt.net = c.net
	rebuilt.startAll()
	defer rebuilt.close()
	putValue(t, rebuilt.members[0].current(), "/config/limit", "1")
	expect("limit=1 watched=1 dropped=2 instances=0 locked=false")
	if err := dropped.Err(); !errors.Is(err, tiers.ErrNoNode) {
		t.Errorf("Err of the value that the new cluster lacks = %v, want ErrNoNode", err)
	}
	putValue(t, rebuilt.members[0].current(), "/config/dropped", "3")
	expect("limit=1 watched=1 dropped=3 instances=0 locked=false")
	if err := dropped.Err(); err != nil {
		t.Errorf("Err of the recreated value = %v, want nil", err)
	}
	_, err = lock.New(a, "/locks/one").Acquire(ctx)
	failOnError(t, err)
}

func TestAutoInstanceIgnoresOtherClusterAtCrashedVotersAddress(t *testing.T) {
	t.Parallel()
	withFleet(t, 1, 3, func(t *testing.T, s *testFleet) {
		s.each(upTo(5), s.start)
		s.awaitVoters(3)
		voters := s.voters()
		s.each(voters, s.kill)
		defer startStrayCluster(t, s.net, fleetHost(voters[0])).Close()
		restarted := s.running()[0]
		s.kill(restarted)
		s.start(restarted)
		<-time.After(30 * time.Second)
		for _, i := range s.running() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if got, _, err := s.node(i).Get(ctx, "/site"); err == nil {
				t.Errorf("instance %d read %q from the stray cluster", i, got)
			}
			cancel()
		}
	})
}
