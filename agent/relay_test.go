package agent

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest"
)

// relay opens an agent that serves others, on a host of its own.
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
		c.t.Errorf("it listens at %v", r.Addr())
	}
	return r
}

func (c *cluster) closeAgent(a *Agent) {
	c.t.Helper()
	if err := a.Close(); err != nil {
		c.t.Error(err)
	}
}

// A tree that is reached by way of two relays keeps its contract.
func TestRelaysConform(t *testing.T) {
	longtest.Require(t)
	for _, base := range []string{"", "/config"} {
		t.Run("at "+base, func(t *testing.T) {
			tiertest.Run(t, tiertest.Harness{
				Bubble: synctest.Test, Base: base,
				New: func(t *testing.T, _ int) *tiertest.Cluster {
					c := newCluster(t, 1)
					c.do(create("/config", ""))
					above := c.relay(0)
					t.Cleanup(func() { c.closeAgent(above) })
					below := c.relay(1, above.Addr().String())
					t.Cleanup(func() { c.closeAgent(below) })
					a := c.open(Config{Members: []string{below.Addr().String()}})
					return &tiertest.Cluster{Members: []tiertest.Member{{Tier: a.Tier(),
						Sessions: a.Sessions()}}}
				},
			})
		})
	}
}

// However many agents a relay serves, a member feeds one.
func TestOneFeedForAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.do(create("/config", ""), create("/config/n", "0"))
		r := c.relay(0)
		defer c.closeAgent(r)
		var heard atomic.Int64
		for range 20 {
			a := c.open(Config{Members: []string{r.Addr().String()}})
			err := a.Tier().AddWatch("/config/n", tiers.ScopePersistent,
				watcher(func(ev tiers.Event) {
					if string(ev.Data) == "1" {
						heard.Add(1)
					}
				}))
			if err != nil {
				t.Fatal(err)
			}
		}
		c.do(set("/config/n", "1"))
		<-time.After(100 * time.Millisecond)
		if n := heard.Load(); n != 20 {
			t.Errorf("%d of 20 agents have heard of a change", n)
		}
		if n := c.feeds.Load(); n != 1 {
			t.Errorf("members have begun %d feeds", n)
		}
	})
}

// Relays and members die one after another. An agent keeps its session and its lock, reads no state
// from before what it has seen, and hears of the last change. When no relay is left it is at a
// member, until there is one again.
func TestRelaysDie(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
		var heard atomic.Int64
		if err := a.Tier().AddWatch("/config/n", tiers.ScopePersistent,
			watcher(func(ev tiers.Event) {
				n, _ := strconv.Atoi(string(ev.Data))
				if old := heard.Swap(int64(n)); int64(n) < old {
					t.Errorf("an event of %d after %d", n, old)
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
				t.Fatalf("it reads %d after %d, %v", n, max(last, i), err)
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
			t.Errorf("without relays it is at %s", at)
		}
		r := c.relay(1)
		defer c.closeAgent(r)
		<-time.After(10 * time.Minute)
		if at, err := a.conn.Client.Address(); at != addrs[1] {
			t.Errorf("with a relay again it is at %s, %v", at, err)
		}
		c.do(set("/config/n", "1001"))
		<-time.After(time.Second)
		if heard.Load() != 1001 {
			t.Errorf("the last change that was heard of is %d", heard.Load())
		}
		if held.Context().Err() != nil {
			t.Errorf("the lock is lost: %v", held.Context().Err())
		}
		if err := held.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// A relay that has fallen silent is left for another one, soon enough for sessions.
func TestASilentRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.do(create("/config", ""), create("/config/n", "0"))
		relays := []*Agent{c.relay(0), c.relay(1)}
		defer c.closeAgent(relays[0])
		defer c.closeAgent(relays[1])
		a := c.open(Config{Members: []string{relays[0].Addr().String(), relays[1].Addr().String()}})
		heard := make(chan string, 10)
		if err := a.Tier().AddWatch("/config/n", tiers.ScopePersistent,
			watcher(func(ev tiers.Event) {
				heard <- string(ev.Data)
			})); err != nil {
			t.Fatal(err)
		}
		silent, _ := a.conn.Client.Address()
		host, _, _ := net.SplitHostPort(silent)
		c.net.Freeze(host)
		begun := time.Now()
		op := set("/config/n", "1")
		if _, err := tiers.Do(t.Context(), a.Tier(), tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
			t.Fatal(err)
		}
		for <-heard != "1" { // it may be told of what is there, as it has changed its relay
		}
		if took := time.Since(begun); took > 4*time.Second {
			t.Errorf("it hears of a change after %v", took)
		}
		if at, err := a.conn.Client.Address(); at == silent || at == "" {
			t.Errorf("it is at %s, %v", at, err)
		}
		c.net.Thaw(host)
	})
}

func TestBadListen(t *testing.T) {
	nobody, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer nobody.Close()
	for listen, want := range map[string]error{"host": tiers.ErrBadArguments,
		"0.0.0.0:0": ErrListen} {
		if _, err := Open(t.Context(), Config{Members: []string{nobody.Addr().String()},
			Listen: listen}); !errors.Is(err, want) {
			t.Errorf("%s: %v", listen, err)
		}
	}
}

// Pieces of large values are read once for all agents behind a relay. Without it, members have
// them.
func TestPiecesComeFromTheRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
					t.Errorf("piece %d: %q, %v", i, got, err)
				}
			}
		}
		if got := c.reads.Load() - before; got != n {
			t.Errorf("members were asked %d times for %d pieces", got, n)
		}
		if _, err := read(agents[0], n); !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("a piece that is not there: %v", err)
		}
		c.do(create(path(n), strconv.Itoa(n)))
		c.closeAgent(r)
		if got, err := read(agents[0], n); err != nil || got != strconv.Itoa(n) {
			t.Errorf("without the relay: %q, %v", got, err)
		}
	})
}
