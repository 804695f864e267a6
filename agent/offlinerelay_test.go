package agent

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// checkRead verifies that a returns want for path, with a staleness between minAge and maxAge.
func (c *cluster) checkRead(a *Agent, path, want string, minAge, maxAge time.Duration) {
	c.t.Helper()
	v, err := a.Tier().Read(c.t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
	if err != nil || string(v.Data) != want || v.Staleness < minAge || v.Staleness > maxAge {
		c.t.Errorf("Read(%s) = %q with staleness %v, %v; want %q with %v to %v",
			path, v.Data, v.Staleness, err, want, minAge, maxAge)
	}
}

// checkUnavailable verifies that each operation that needs a member fails with ErrUnavailable.
func (c *cluster) checkUnavailable(a *Agent) {
	c.t.Helper()
	_, read := a.Tier().Read(c.t.Context(), tiers.Query{Path: "/locks", Want: tiers.WantData})
	_, write := tiers.Do(c.t.Context(), a.Tier(), tiers.Txn{Ops: []tiers.Op{set("/config/a/n", "9")}})
	_, session := a.Session(c.t.Context())
	_, uncached := a.Tier().Read(c.t.Context(), tiers.Query{Path: "/config/b"})
	for op, err := range map[string]error{
		"a strong read": read, "a write": write, "a session": session, "an uncached read": uncached,
	} {
		if !errors.Is(err, tiers.ErrUnavailable) || !strings.Contains(err.Error(), "no member") {
			c.t.Errorf("%s = %v, want ErrUnavailable because no member is reachable", op, err)
		}
	}
}

// While all members are down, a chain of relays serves cached reads, even to agents that connect
// during the outage. Operations that need a member fail immediately.
func TestRelaysServeCacheWhileMembersAreDown(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.do(create("/config", ""), create("/config/a", ""), create("/config/a/n", "1"),
			create("/config/b", ""), create("/locks", "1"))
		upper := c.relay(0)
		defer c.closeAgent(upper)
		lower := c.relay(1, upper.Addr().String())
		defer c.closeAgent(lower)
		viaRelay := Config{Members: []string{lower.Addr().String()}}
		early := c.open(viaRelay)
		events := make(chan string, 10)
		watch := func(a *Agent) {
			t.Helper()
			if err := a.Tier().AddWatch("/config/a/n", tiers.ScopePersistent,
				watcher(func(ev tiers.Event) { events <- string(ev.Data) })); err != nil {
				t.Fatal(err)
			}
		}
		watch(early)
		<-time.After(time.Second)
		c.kill(0)
		<-time.After(time.Minute)

		started := time.Now()
		late := c.open(viaRelay)
		for _, a := range []*Agent{early, late} {
			c.checkRead(a, "/config/a/n", "1", time.Minute, time.Minute+5*time.Second)
			_, err := a.Tier().Read(t.Context(), tiers.Query{Path: "/config/a/missing"})
			if !errors.Is(err, tiers.ErrNoNode) {
				t.Errorf("Read() of a missing znode = %v, want ErrNoNode", err)
			}
			c.checkUnavailable(a)
		}
		watch(late)
		if took := time.Since(started); took > 2*time.Second {
			t.Errorf("offline requests took %v, want at most 2s", took)
		}
		if late.Member() != "" {
			t.Errorf("Member() = %q, want none", late.Member())
		}

		c.do(set("/config/a/n", "2"))
		c.start(0)
		if err := late.Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		<-time.After(2 * time.Second)
		if n := len(events); n != 2 || <-events != "2" || <-events != "2" {
			t.Errorf("got %d events, want one with data 2 per agent", n)
		}
		c.checkRead(late, "/config/a/n", "2", 1, 2*time.Second)
		c.checkRead(late, "/locks", "1", 0, 0)
	})
}

// A relay that starts offline serves its disk cache with the correct staleness. An agent with its
// own disk cache starts even without the relay.
func TestRelayStartsFromDiskWithoutMembers(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir()}
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.do(create("/config", ""), create("/config/a", ""), create("/config/a/n", "1"),
			create("/config/b", ""), create("/locks", "1"))
		open := func(cfg Config) *Agent {
			a, err := Open(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}
			return a
		}
		stop := c.closeAgent
		fromDisk := Config{
			Members: c.addrs, Listen: "10.0.2.1:7400", Network: c.net.Host("10.0.2.1"), Dir: dirs[0],
		}
		relay := open(fromDisk)
		viaRelay := Config{Members: []string{"10.0.2.1:7400"}}
		withDir := Config{Members: viaRelay.Members, Network: c.net.Host("10.0.1.2"), Dir: dirs[1]}
		a := open(withDir)
		for range 2 {
			c.checkRead(a, "/config/a/n", "1", 0, 2*time.Second)
			<-time.After(10 * time.Second)
		}
		stop(a)
		stop(relay)
		c.kill(0)
		<-time.After(time.Hour)

		a = open(withDir)
		c.checkRead(a, "/config/a/n", "1", time.Hour, time.Hour+time.Minute)
		stop(a)

		relay = open(fromDisk)
		defer stop(relay)
		late := c.open(viaRelay)
		c.checkRead(late, "/config/a/n", "1", time.Hour, time.Hour+time.Minute)
		c.checkUnavailable(late)
		c.do(set("/config/a/n", "2"))
		c.start(0)
		<-time.After(3 * time.Second)
		c.checkRead(late, "/config/a/n", "2", 1, 2*time.Second)
		c.checkRead(relay, "/config/a/n", "2", 1, 2*time.Second)
	})
}
