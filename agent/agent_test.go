package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote"
	"github.com/strata-coord/strata/tiers/tiertest"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// cluster is a tree that several members serve. What is below /config is on a readonly route.
type cluster struct {
	*clustertest.Cluster
	t       *testing.T
	net     *simnet.Net
	members []member
	addrs   []string
	reads   atomic.Int64 // that members have answered
	feeds   atomic.Int64 // that members have begun

	configure func(*remote.Host) // if set, start applies it
}

type member struct {
	port   *peernet.Port
	server *remote.Server
}

// routed is the tree as members show it.
type routed struct {
	tiers.Tier
	c *cluster
}

func (r *routed) Contract(path string) tiers.Contract {
	c := memtier.Full
	if tiers.AtOrBelow(path, "/config") {
		c.Tier, c.Linearizable = "readonly", false
	}
	return c
}

func (r *routed) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	r.c.reads.Add(1)
	return r.Tier.Read(ctx, q)
}

func (r *routed) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	r.c.reads.Add(1)
	return r.Tier.Follow(ctx, q, after)
}

// counted counts the feeds that are begun.
type counted struct {
	tiers.Feeder
	n *atomic.Int64
}

func (x *counted) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	x.n.Add(1)
	return x.Feeder.Feed(q)
}

func newCluster(t *testing.T, members int) *cluster {
	c := &cluster{Cluster: clustertest.New(memtier.Options{}), t: t, net: simnet.New(1)}
	c.members = make([]member, members)
	for i := range members {
		c.addrs = append(c.addrs, fmt.Sprintf("10.0.0.%d:7400", i+1))
	}
	for i := range members {
		c.start(i)
	}
	t.Cleanup(func() {
		for i := range c.members {
			c.kill(i)
		}
		c.Stop()
	})
	return c
}

func (c *cluster) start(i int) {
	c.t.Helper()
	host, _, _ := net.SplitHostPort(c.addrs[i])
	port, err := peernet.Open(c.net.Host(host), c.addrs[i], peernet.Options{})
	if err != nil {
		c.t.Fatal(err)
	}
	h := remote.Host{
		Member: fmt.Sprintf("m%d", i+1), Tier: &routed{c.Sessions.Tier(), c}, Sessions: c.Sessions,
		Feeder: &counted{c.Tier, &c.feeds}, Ready: func() error { return nil },
		Routes: func() []string { return []string{"/", "/config"} },
		Who: func(c net.Conn) (remote.Agent, error) {
			return remote.Agent{Trusted: true, Relayed: peernet.Relayed(c)}, nil
		},
		Members: func() []string { return c.addrs },
		Cluster: func() string { return "cluster" },
		Outcome: func(_ context.Context, s tiers.SessionID, r tiers.RequestID, sent time.Time,
			_ bool) (tiers.Outcome, error) {
			o := c.OutcomeOf(s, r, sent)
			if o.Fate == tiers.FateOpen {
				o.Fate = tiers.FateNever
			}
			return o, nil
		},
	}
	if c.configure != nil {
		c.configure(&h)
	}
	c.members[i] = member{port, remote.Serve(port.Listener(peernet.Agents), h)}
}

func (c *cluster) kill(i int) {
	m := c.members[i]
	if c.members[i] = (member{}); m.server == nil {
		return
	}
	if err := errors.Join(m.server.Close(), m.port.Close()); err != nil {
		c.t.Error(err)
	}
}

func (c *cluster) open(cfg Config) *Agent {
	c.t.Helper()
	if cfg.Members == nil {
		cfg.Members = c.addrs
	}
	if cfg.Network == nil {
		cfg.Network = c.net.Host("10.0.1.1")
	}
	a, err := Open(c.t.Context(), cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		if err := a.Close(); err != nil {
			c.t.Error(err)
		}
	})
	return a
}

// do applies ops in the tree itself.
func (c *cluster) do(ops ...tiers.Op) {
	c.t.Helper()
	if _, err := tiers.Do(c.t.Context(), c.Tier, tiers.Txn{Ops: ops}); err != nil {
		c.t.Fatal(err)
	}
}

func create(path, data string) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte(data), ACL: tiers.OpenACL}
}

func set(path, data string) tiers.Op {
	return tiers.Op{Kind: tiers.OpSetData, Path: path, Data: []byte(data), Version: tiers.AnyVersion}
}

func TestConformance(t *testing.T) {
	for name, c := range map[string]struct {
		base   string
		mirror []string
	}{
		"strong": {}, "what is used": {base: "/config"}, "mirrored": {"/config", []string{"/config"}},
	} {
		t.Run(name, func(t *testing.T) {
			tiertest.Run(t, tiertest.Harness{
				Bubble: synctest.Test, Base: c.base,
				New: func(t *testing.T, _ int) *tiertest.Cluster {
					of := newCluster(t, 1)
					of.do(create("/config", ""))
					a := of.open(Config{Mirror: c.mirror})
					m := tiertest.Member{Tier: a.Tier(), Sessions: a.Sessions()}
					return &tiertest.Cluster{Members: []tiertest.Member{m}}
				},
			})
		})
	}
}

// What is used is read here, and goes on when no member is left.
func TestReadsNeedNoMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.do(create("/config", ""), create("/config/a", "1"), create("/locks", "1"))
		a := c.open(Config{Patience: time.Second})
		get := func(path string) (tiers.View, error) {
			return a.Tier().Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
		}
		for range 5 {
			if v, err := get("/config/a"); err != nil || string(v.Data) != "1" {
				t.Fatalf("%q, %v", v.Data, err)
			}
			synctest.Wait()
		}
		if n := c.reads.Load(); n > 2 {
			t.Errorf("%d of 5 reads went to a member", n)
		}
		c.do(set("/config/a", "2"))
		<-time.After(100 * time.Millisecond)
		// What it has written last, elsewhere, keeps it from nothing.
		op := set("/locks", "2")
		if _, err := tiers.Do(t.Context(), a.Tier(), tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
			t.Fatal(err)
		}
		c.kill(0)
		c.kill(1)
		<-time.After(time.Hour)
		v, err := get("/config/a")
		if err != nil || string(v.Data) != "2" || v.Staleness < time.Hour || v.Staleness > time.Hour+2*time.Second {
			t.Errorf("without members: %q, %v old, %v", v.Data, v.Staleness, err)
		}
		if _, err := get("/locks"); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("a strong read without members: %v", err)
		}
		_, err = tiers.Do(t.Context(), a.Tier(), tiers.Txn{Ops: []tiers.Op{set("/config/a", "3")}})
		if !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("a write without members: %v", err)
		}
		c.start(1)
		c.do(set("/config/a", "4"))
		<-time.After(5 * time.Second)
		if v, err := get("/config/a"); err != nil || string(v.Data) != "4" || v.Staleness > 2*time.Second {
			t.Errorf("with a member again: %q, %v old, %v", v.Data, v.Staleness, err)
		}
	})
}

// While members die, no read shows less than one before, nor less than its age promises, and
// watchers hear of the last change.
func TestMembersDie(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.net.SetDelay(time.Millisecond, 10*time.Millisecond)
		c.do(create("/config", ""), create("/config/n", "0"), create("/strong", "0"))
		a := c.open(Config{})
		var heard atomic.Int64
		if err := a.Tier().AddWatch("/config/n", tiers.ScopePersistent, watcher(func(ev tiers.Event) {
			n, _ := strconv.Atoi(string(ev.Data))
			if old := heard.Swap(int64(n)); int64(n) < old {
				t.Errorf("an event of %d after %d", n, old)
			}
		})); err != nil {
			t.Fatal(err)
		}
		written := []time.Time{time.Now()}
		last := 0
		read := func(path string) {
			t.Helper()
			begun := time.Now()
			v, err := a.Tier().Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
			if err != nil {
				t.Error(err)
				return
			}
			n, _ := strconv.Atoi(string(v.Data))
			if n < last {
				t.Errorf("%s is %d after %d", path, n, last)
			}
			if last = n; n+1 < len(written) && written[n+1].Before(begun.Add(-v.Staleness)) {
				t.Errorf("%s is %d, and %v old; the next one is from %v ago", path, n, v.Staleness, time.Since(written[n+1]))
			}
		}
		for i := 1; i <= 2000; i++ {
			data := strconv.Itoa(i)
			c.do(set("/strong", data), set("/config/n", data))
			written = append(written, time.Now())
			if i%97 == 0 {
				m := i % 3
				c.kill(m)
				c.start(m)
			}
			read([]string{"/config/n", "/config/n", "/config/n", "/strong"}[i%4])
			<-time.After(time.Duration(i%7) * time.Millisecond)
		}
		<-time.After(3 * time.Second)
		if heard.Load() != 2000 {
			t.Errorf("the last change that was heard of is %d", heard.Load())
		}
		if n := c.reads.Load(); n > 1700 {
			t.Errorf("%d of 2000 reads went to a member", n)
		} else {
			t.Logf("%d of 2000 reads went to a member", n)
		}
	})
}

type watching struct{ f func(tiers.Event) }

func watcher(f func(tiers.Event)) *watching { return &watching{f} }
func (w *watching) Notify(ev tiers.Event)   { w.f(ev) }

func TestBadConfig(t *testing.T) {
	for _, cfg := range []Config{
		{}, {Members: []string{"host"}}, {Members: []string{"a:1"}, Mirror: []string{"config"}},
	} {
		if _, err := Open(t.Context(), cfg); !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("%+v: %v", cfg, err)
		}
	}
}
