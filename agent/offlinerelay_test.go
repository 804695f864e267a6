package agent

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// shows has an agent read a path, and says what is wrong about the answer: its data, or an age that
// is not between least and most.
func (c *cluster) shows(a *Agent, path, want string, least, most time.Duration) {
	c.t.Helper()
	v, err := a.Tier().Read(c.t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
	if err != nil || string(v.Data) != want || v.Staleness < least || v.Staleness > most {
		c.t.Errorf("%s: %q, %v old, %v", path, v.Data, v.Staleness, err)
	}
}

// fails has an agent do what needs a member.
func (c *cluster) fails(a *Agent) {
	c.t.Helper()
	_, read := a.Tier().Read(c.t.Context(), tiers.Query{Path: "/locks", Want: tiers.WantData})
	_, write := tiers.Do(c.t.Context(), a.Tier(), tiers.Txn{Ops: []tiers.Op{set("/config/a/n", "9")}})
	_, session := a.Session(c.t.Context())
	_, unknown := a.Tier().Read(c.t.Context(), tiers.Query{Path: "/config/b"})
	for what, err := range map[string]error{
		"a strong read": read, "a write": write, "a session": session, "what no relay has": unknown,
	} {
		if !errors.Is(err, tiers.ErrUnavailable) || !strings.Contains(err.Error(), "no member") {
			c.t.Errorf("%s: %v", what, err)
		}
	}
}

// While no member can be reached, relays answer from their memory, also by way of another relay,
// and also those who come only then. What needs a member fails at once, until there is one again.
func TestRelaysRemember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.do(create("/config", ""), create("/config/a", ""), create("/config/a/n", "1"),
			create("/config/b", ""), create("/locks", "1"))
		above := c.relay(0)
		defer c.closeAgent(above)
		below := c.relay(1, above.Addr().String())
		defer c.closeAgent(below)
		behind := Config{Members: []string{below.Addr().String()}}
		early := c.open(behind)
		heard := make(chan string, 10)
		watch := func(a *Agent) {
			t.Helper()
			if err := a.Tier().AddWatch("/config/a/n", tiers.ScopePersistent,
				watcher(func(ev tiers.Event) { heard <- string(ev.Data) })); err != nil {
				t.Fatal(err)
			}
		}
		watch(early)
		<-time.After(time.Second)
		c.kill(0)
		<-time.After(time.Minute)

		begun := time.Now()
		late := c.open(behind)
		for _, a := range []*Agent{early, late} {
			c.shows(a, "/config/a/n", "1", time.Minute, time.Minute+5*time.Second)
			_, err := a.Tier().Read(t.Context(), tiers.Query{Path: "/config/a/missing"})
			if !errors.Is(err, tiers.ErrNoNode) {
				t.Errorf("what is missing: %v", err)
			}
			c.fails(a)
		}
		watch(late)
		if took := time.Since(begun); took > 2*time.Second {
			t.Errorf("all that took %v", took)
		}
		if late.Member() != "" {
			t.Errorf("it is at member %s", late.Member())
		}

		c.do(set("/config/a/n", "2"))
		c.start(0)
		if err := late.Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		<-time.After(2 * time.Second)
		if n := len(heard); n != 2 || <-heard != "2" || <-heard != "2" {
			t.Errorf("%d events", n)
		}
		c.shows(late, "/config/a/n", "2", 1, 2*time.Second)
		c.shows(late, "/locks", "1", 0, 0)
	})
}

// A relay that starts without members serves what it has on disk, and tells the age. Its agents
// have directories, too: they start without the relay.
func TestRelaysStartWithoutMembers(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir()}
	synctest.Test(t, func(t *testing.T) {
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
		end := c.closeAgent
		fromDisk := Config{
			Members: c.addrs, Listen: "10.0.2.1:7400", Network: c.net.Host("10.0.2.1"), Dir: dirs[0],
		}
		relay := open(fromDisk)
		behind := Config{Members: []string{"10.0.2.1:7400"}}
		kept := Config{Members: behind.Members, Network: c.net.Host("10.0.1.2"), Dir: dirs[1]}
		a := open(kept)
		for range 2 {
			c.shows(a, "/config/a/n", "1", 0, 2*time.Second)
			<-time.After(10 * time.Second)
		}
		end(a)
		end(relay)
		c.kill(0)
		<-time.After(time.Hour)

		a = open(kept)
		c.shows(a, "/config/a/n", "1", time.Hour, time.Hour+time.Minute)
		end(a)

		relay = open(fromDisk)
		defer end(relay)
		late := c.open(behind)
		c.shows(late, "/config/a/n", "1", time.Hour, time.Hour+time.Minute)
		c.fails(late)
		c.do(set("/config/a/n", "2"))
		c.start(0)
		<-time.After(3 * time.Second)
		c.shows(late, "/config/a/n", "2", 1, 2*time.Second)
		c.shows(relay, "/config/a/n", "2", 1, 2*time.Second)
	})
}
