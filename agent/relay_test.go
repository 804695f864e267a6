package agent

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest"
)

// relay opens a relay on its own host. By default it connects to the cluster's members.
func (c *cluster) relay(i int, members ...string) *Agent {
	c.t.Helper()
	addr := fmt.Sprintf("10.0.2.%d:7400", i+1)
	host, _, _ := net.SplitHostPort(addr)
	if len(members) == 0 {
		members = c.addrs
	}
	r, err := Open(c.t.Context(), Config{Members: members, Listen: addr, Network: c.net.Host(host)})
	if err != nil {
		c.t.Fatal(err)
	}
	if r.Addr().String() != addr {
		c.t.Errorf("Addr() = %v, want %s", r.Addr(), addr)
	}
	return r
}

func (c *cluster) closeAgent(a *Agent) {
	c.t.Helper()
	if err := a.Close(); err != nil {
		c.t.Error(err)
	}
}

func TestAgentBehindTwoRelaysConformsToTierContract(t *testing.T) {
	longtest.Require(t)
	for _, base := range []string{"", "/config"} {
		t.Run("at "+base, func(t *testing.T) {
			tiertest.Run(t, tiertest.Harness{
				Bubble: faketime.Test, Base: base,
				New: func(t *testing.T, _ int) *tiertest.Cluster {
					c := newCluster(t, 1)
					c.do(create("/config", ""))
					upper := c.relay(0)
					t.Cleanup(func() { c.closeAgent(upper) })
					lower := c.relay(1, upper.Addr().String())
					t.Cleanup(func() { c.closeAgent(lower) })
					a := c.open(Config{Members: []string{lower.Addr().String()}})
					return &tiertest.Cluster{Members: []tiertest.Member{{Tier: a.Tier(),
						Sessions: a.Sessions()}}}
				},
			})
		})
	}
}

func TestRelayUsesOneFeedForAllAgents(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.do(create("/config", ""), create("/config/n", "0"))
		r := c.relay(0)
		defer c.closeAgent(r)
		var received atomic.Int64
		for range 20 {
			a := c.open(Config{Members: []string{r.Addr().String()}})
			err := a.Tier().AddWatch("/config/n", tiers.ScopePersistent,
				watcher(func(ev tiers.Event) {
					if string(ev.Data) == "1" {
						received.Add(1)
					}
				}))
			if err != nil {
				t.Fatal(err)
			}
		}
		c.do(set("/config/n", "1"))
		<-time.After(100 * time.Millisecond)
		if n := received.Load(); n != 20 {
			t.Errorf("%d agents received the event, want 20", n)
		}
		if n := c.feeds.Load(); n != 1 {
			t.Errorf("members opened %d feeds, want 1", n)
		}
	})
}

// While relays and members restart, an agent keeps its session and lock, reads its own writes, and
// receives the last change. It connects directly to a member while no relay is running.
func TestAgentSurvivesRelayAndMemberRestarts(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.net.SetDelay(time.Millisecond, 5*time.Millisecond)
		c.do(create("/config", ""), create("/config/n", "0"), create("/locks", ""))
		relays := []*Agent{c.relay(0), c.relay(1)}
		addrs := []string{relays[0].Addr().String(), relays[1].Addr().String()}
		a := c.open(Config{Members: addrs})
		held, err := lock.New(a, "/locks/one").Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		var received atomic.Int64
		if err := a.Tier().AddWatch("/config/n", tiers.ScopePersistent,
			watcher(func(ev tiers.Event) {
				n, _ := strconv.Atoi(string(ev.Data))
				if old := received.Swap(int64(n)); int64(n) < old {
					t.Errorf("event value = %d, want at least %d", n, old)
				}
			})); err != nil {
			t.Fatal(err)
		}
		last := 0
		for i := 1; i <= 600; i++ {
			data := strconv.Itoa(i)
			if _, err := tiers.Do(t.Context(), a.Tier(),
				tiers.Txn{Ops: []tiers.Op{set("/config/n", data)}}); err != nil {
				t.Fatal(err)
			}
			switch i % 150 {
			case 50:
				c.closeAgent(relays[i/150%2])
				relays[i/150%2] = c.relay(i / 150 % 2)
			case 100:
				c.kill(i % 3)
				c.start(i % 3)
			}
			v, err := a.Tier().Read(t.Context(),
				tiers.Query{Path: "/config/n", Want: tiers.WantData})
			n, _ := strconv.Atoi(string(v.Data))
			if err != nil || n < last || n < i {
				t.Fatalf("Read() = %d, want at least %d (error: %v)", n, max(last, i), err)
			}
			last = n
			<-time.After(time.Duration(i%7) * time.Millisecond)
		}
		for _, r := range relays {
			c.closeAgent(r)
		}
		c.do(set("/config/n", "1000"))
		<-time.After(3 * time.Second)
		if err := a.Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		if at, _ := a.conn.Client.Address(); at == addrs[0] || at == addrs[1] {
			t.Errorf("Address() without relays = %s, want a member", at)
		}
		r := c.relay(1)
		defer c.closeAgent(r)
		<-time.After(10 * time.Minute)
		if at, err := a.conn.Client.Address(); at != addrs[1] {
			t.Errorf("Address() after a relay returned = %s, %v; want that relay", at, err)
		}
		c.do(set("/config/n", "1001"))
		<-time.After(time.Second)
		if received.Load() != 1001 {
			t.Errorf("last event value = %d, want 1001", received.Load())
		}
		if held.Context().Err() != nil {
			t.Errorf("the lock is lost: %v", held.Context().Err())
		}
		if err := held.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// The failover must be fast enough to keep sessions alive.
func TestAgentFailsOverFromUnresponsiveRelay(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.do(create("/config", ""), create("/config/n", "0"))
		relays := []*Agent{c.relay(0), c.relay(1)}
		defer c.closeAgent(relays[0])
		defer c.closeAgent(relays[1])
		a := c.open(Config{Members: []string{relays[0].Addr().String(), relays[1].Addr().String()}})
		received := make(chan string, 10)
		if err := a.Tier().AddWatch("/config/n", tiers.ScopePersistent,
			watcher(func(ev tiers.Event) {
				received <- string(ev.Data)
			})); err != nil {
			t.Fatal(err)
		}
		frozen, _ := a.conn.Client.Address()
		host, _, _ := net.SplitHostPort(frozen)
		c.net.Freeze(host)
		started := time.Now()
		op := set("/config/n", "1")
		if _, err := tiers.Do(t.Context(), a.Tier(), tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
			t.Fatal(err)
		}
		for <-received != "1" { // the failover may also report the previous value
		}
		if took := time.Since(started); took > 4*time.Second {
			t.Errorf("the event took %v, want at most 4s", took)
		}
		if at, err := a.conn.Client.Address(); at == frozen || at == "" {
			t.Errorf("Address() = %s, %v; want a server other than the frozen relay", at, err)
		}
		c.net.Thaw(host)
	})
}

func TestOpenRejectsInvalidListenAddress(t *testing.T) {
	unresponsive, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer unresponsive.Close()
	for listen, want := range map[string]error{"host": tiers.ErrBadArguments,
		"0.0.0.0:0": ErrListen} {
		if _, err := Open(t.Context(), Config{Members: []string{unresponsive.Addr().String()},
			Listen: listen}); !errors.Is(err, want) {
			t.Errorf("Open(Listen: %s) = %v, want %v", listen, err, want)
		}
	}
}

// A relay fetches each chunk once for all its agents. Without it, they read from a member.
func TestRelayCachesChunksForItsAgents(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.do(create(tiers.OwnPath, ""), create(tiers.PiecesPath, ""))
		const n = 20
		path := func(i int) string { return fmt.Sprintf("%s/%d", tiers.PiecesPath, i) }
		for i := range n {
			c.do(create(path(i), strconv.Itoa(i)))
		}
		r := c.relay(0)
		var agents []*Agent
		for range 5 {
			agents = append(agents, c.open(Config{Members: []string{r.Addr().String()}}))
		}
		read := func(a *Agent, i int) (string, error) {
			v, err := a.Tier().Read(t.Context(), tiers.Query{Path: path(i), Want: tiers.WantData})
			return string(v.Data), err
		}
		before := c.reads.Load()
		for i := range n {
			for _, a := range agents {
				if got, err := read(a, i); err != nil || got != strconv.Itoa(i) {
					t.Errorf("read of chunk %d = %q, %v; want its index", i, got, err)
				}
			}
		}
		if got := c.reads.Load() - before; got != n {
			t.Errorf("members served %d reads, want %d", got, n)
		}
		if _, err := read(agents[0], n); !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("read of a missing chunk = %v, want ErrNoNode", err)
		}
		c.do(create(path(n), strconv.Itoa(n)))
		c.closeAgent(r)
		if got, err := read(agents[0], n); err != nil || got != strconv.Itoa(n) {
			t.Errorf("read without the relay = %q, %v; want the chunk", got, err)
		}
	})
}
