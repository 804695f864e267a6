package agentclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/agentserver"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// testCluster is one in-memory tree served by several members.
type testCluster struct {
	*clustertest.Cluster
	t        testing.TB
	net      *simnet.Net
	servers  []*agentserver.Server
	addrs    []string
	cluster  string            // cluster ID
	identity agentserver.Agent // identity of the clients that connect next
	// outcomeDelay is the duration of an outcome query. Set it before any write.
	outcomeDelay time.Duration
	password     []byte // of all sessions that have ended
	// refused makes undecided writes fail with ErrSessionMoved. Set it before any write.
	refused    bool
	maxTxn     int       // applies to members that start later
	staleUntil time.Time // members fail reads until then
	// renewer applies to members that start later. It may be nil.
	renewer sideband.LeaseRenewer
	// prefixes are the routes besides "/". Set rerouted, which signals a change, before members
	// start.
	prefixes atomic.Pointer[[]string]
	rerouted func() <-chan struct{}
	leader   int            // 1-based index of the leader, or 0
	reads    []atomic.Int64 // by member
	// slow serializes reads and holds the duration of each. If nil, reads take no time.
	slow chan time.Duration
	// alone is a bit set of the members without a quorum, and quarantined is the name that all
	// members report as quarantined.
	alone       atomic.Uint32
	quarantined atomic.Pointer[string]
	attachFault atomic.Pointer[attachFault]
	submitFault atomic.Pointer[submitFault]
	onBatch     atomic.Pointer[func([]sideband.ResumeRequest)] // runs before a member resumes a batch
	editOutcome atomic.Pointer[func(*tiers.Outcome)]           // changes the response to an outcome query
}

// faultyTier counts reads, and delays or fails them as the testCluster specifies.
type faultyTier struct {
	tiers.Tier
	h     *testCluster
	reads *atomic.Int64
}

func (s faultyTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	s.reads.Add(1)
	if s.h.slow != nil {
		delay := <-s.h.slow
		<-time.After(delay)
		s.h.slow <- delay
	}
	lags := q.Watch != nil && q.Watch.Rearm && q.Watch.Since > s.h.Tier.Zxid()
	if lags || time.Now().Before(s.h.staleUntil) {
		return tiers.View{}, &tiers.StaleError{Path: q.Path}
	}
	v, err := s.Tier.Read(ctx, q)
	if !s.Contract(q.Path).ReplicatedZxids {
		v.Seq = tiers.Seq(s.h.Tier.Zxid())
	}
	return v, err
}

func newTestCluster(t testing.TB, members int, o memtier.Options) *testCluster {
	h := &testCluster{Cluster: clustertest.New(o), t: t, net: simnet.New(1), cluster: "house",
		identity: agentserver.Agent{Trusted: true}, reads: make([]atomic.Int64, members)}
	for i := range members {
		h.addrs = append(h.addrs, fmt.Sprintf("10.0.0.%d:7400", i+1))
		h.servers = append(h.servers, nil)
	}
	for i := range members {
		h.start(i)
	}
	t.Cleanup(func() {
		for i := range h.servers {
			h.kill(i)
		}
		h.Stop()
	})
	return h
}

func (h *testCluster) start(i int) {
	host, _, _ := net.SplitHostPort(h.addrs[i])
	l, err := h.net.Host(host).Listen(h.addrs[i])
	if err != nil {
		h.t.Fatal(err)
	}
	h.servers[i] = agentserver.Serve(l, agentserver.Config{
		Member: fmt.Sprintf("m%d", i+1), Feeder: h.Tier, MaxTxn: h.maxTxn,
		Sessions: faultySessions{h.Sessions, h},
		Tier:     faultyTier{h.Sessions.Tier(), h, &h.reads[i]},
		Leads:    func() bool { return h.leader == i+1 },
		Alone:    func() bool { return h.alone.Load()&(1<<i) != 0 },
		Quarantined: func() []string {
			if name := h.quarantined.Load(); name != nil {
				return []string{*name}
			}
			return nil
		},
		Routes: func() []string {
			if more := h.prefixes.Load(); more != nil {
				return append([]string{"/"}, *more...)
			}
			return []string{"/"}
		},
		Changed: h.rerouted, Ready: func() error { return nil },
		Who:     func(net.Conn) (agentserver.Agent, error) { return h.identity, nil },
		Members: func() []string { return h.addrs },
		Cluster: func() string { return h.cluster },
		Renewer: h.renewer,
		Proves: func(_ tiers.SessionID, password []byte) error {
			if !bytes.Equal(password, h.password) {
				return tiers.ErrBadPassword
			}
			return nil
		},
		Outcome: func(_ context.Context, s tiers.SessionID, r tiers.RequestID, sent time.Time,
			_ bool) (tiers.Outcome, error) {
			<-time.After(h.outcomeDelay)
			o := h.Tier.OutcomeOf(s, r, sent)
			switch {
			case o.Fate != tiers.FateOpen:
			case h.refused:
				o.Fate, o.Err = tiers.FateFailed, tiers.ErrSessionMoved
			default: // this tree has no writes in flight
				o.Fate = tiers.FateNever
			}
			if edit := h.editOutcome.Load(); edit != nil {
				(*edit)(&o)
			}
			return o, nil
		},
	})
}

func (h *testCluster) kill(i int) {
	if s := h.servers[i]; s != nil {
		h.servers[i] = nil
		if err := s.Close(); err != nil {
			h.t.Error(err)
		}
	}
}

// client connects to the members.
func (h *testCluster) client() *Client { return h.clientOf(h.addrs) }

// clientOf connects a client that is configured with only addrs.
func (h *testCluster) clientOf(addrs []string) *Client {
	h.t.Helper()
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		return h.net.Host("10.0.1.1").Dial(ctx, addr)
	}
	c := Open(Config{Members: addrs, Dial: dial})
	h.t.Cleanup(func() {
		if err := c.Close(); err != nil {
			h.t.Error(err)
		}
	})
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := c.Ready(ctx); err != nil {
		h.t.Fatal(err)
	}
	return c
}

func TestRemoteClientConformsToTierContract(t *testing.T) {
	tiertest.Run(t, tiertest.Harness{
		Bubble: faketime.Test, Histories: true,
		New: func(t *testing.T, _ int) *tiertest.Cluster {
			c := newTestCluster(t, 1, memtier.Options{Histories: 10}).client()
			return &tiertest.Cluster{Members: []tiertest.Member{{Tier: c, Sessions: c.Sessions()}}}
		},
	})
}

// Transit time counts toward staleness and its bound.
func TestStalenessIncludesTransitTime(t *testing.T) {
	for _, bound := range []time.Duration{0, 90 * time.Millisecond} {
		faketime.Test(t, func(t *testing.T) {
			local := memtier.Full
			local.Linearizable, local.MaxStaleness = false, bound
			h := newTestCluster(t, 1, memtier.Options{Contract: local})
			c := h.client()
			h.net.SetDelay(50*time.Millisecond, 50*time.Millisecond)
			v, err := c.Read(t.Context(), tiers.Query{Path: "/"})
			if bound == 0 && (err != nil || v.Staleness < 100*time.Millisecond) {
				t.Errorf("Read() = staleness %v, %v; want at least 100ms", v.Staleness, err)
			}
			if bound > 0 && !errors.Is(err, tiers.ErrStale) {
				t.Errorf("MaxStaleness %v: Read() = staleness %v, %v; want ErrStale",
					bound, v.Staleness, err)
			}
			if _, err = c.Read(t.Context(), tiers.Query{Path: "/", Fresh: true}); err != nil {
				t.Errorf("Read() with Fresh = %v, want nil", err)
			}
		})
	}
}

func create(path string, mode tiers.CreateMode) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Mode: mode, ACL: tiers.OpenACL}
}

// eventCounter is a watcher that counts events.
type eventCounter struct{ atomic.Int64 }

func (c *eventCounter) Notify(tiers.Event) { c.Add(1) }

func TestFailoverPreservesWritesSessionsAndWatches(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				runFailoverWorkload(t, rand.New(rand.NewPCG(seed, 1)))
			})
		})
	}
}

func runFailoverWorkload(t *testing.T, r *rand.Rand) {
	h := newTestCluster(t, 3, memtier.Options{})
	h.net.SetDelay(time.Millisecond, 5*time.Millisecond)
	c := h.client()
	do := func(s tiers.SessionID, op tiers.Op) tiers.Result {
		t.Helper()
		got, err := tiers.Do(t.Context(), c, tiers.Txn{Session: s, Ops: []tiers.Op{op}})
		if err != nil {
			t.Errorf("%v %s: %v", op.Kind, op.Path, err)
			return tiers.Result{}
		}
		return got.Results[0]
	}
	do(0, create("/q", tiers.Persistent))
	do(0, create("/n", tiers.Persistent))
	lease, err := c.Sessions().Open(t.Context(), 10*time.Second, func(err error) {
		t.Errorf("the session is lost: %v", err)
	})
	if err != nil {
		t.Fatal(err)
	}
	do(lease.ID, create("/mine", tiers.Ephemeral))
	var events eventCounter
	if err := c.AddWatch("/q", tiers.ScopeRecursive, &events); err != nil {
		t.Fatal(err)
	}
	var work sync.WaitGroup
	const writers, each = 8, 100
	for i := range writers {
		work.Go(func() {
			for j := range each {
				created := do(0, create("/q/x-", tiers.PersistentSequential))
				if created.Path == "/q/x-" || created.Stat.Czxid == 0 {
					t.Errorf("create result = %+v, want a sequential path and a Czxid", created)
				}
				do(lease.ID, tiers.Op{
					Kind: tiers.OpSetData, Path: "/n", Data: fmt.Append(nil, i, j), Version: -1,
				})
			}
		})
	}
	done := make(chan struct{})
	go func() {
		work.Wait()
		close(done)
	}()
	for killed := 0; ; killed++ {
		select {
		case <-done:
			t.Logf("%d members were killed", killed)
			checkAfterFailover(t, c, &events, lease, writers*each)
			return
		case <-time.After(time.Duration(r.IntN(200)) * time.Millisecond):
		}
		i := r.IntN(len(h.servers))
		c.Sessions().Touch(lease.ID)
		h.kill(i)
		h.start(i)
	}
}

func checkAfterFailover(t *testing.T, c *Client, events *eventCounter, lease tiers.Lease, writes int) {
	v, err := c.Read(t.Context(), tiers.Query{Path: "/q", Want: tiers.WantChildren})
	if err != nil || len(v.Children) != writes {
		t.Errorf("/q has %d children, want %d (error: %v)", len(v.Children), writes, err)
	}
	v, err = c.Read(t.Context(), tiers.Query{Path: "/n"})
	if err != nil || int(v.Stat.Version) != writes {
		t.Errorf("version of /n = %d, want %d (error: %v)", v.Stat.Version, writes, err)
	}
	if v, err := c.Read(t.Context(), tiers.Query{Path: "/mine"}); err != nil ||
		v.Stat.EphemeralOwner != lease.ID {
		t.Errorf("Read(/mine) = %+v, %v; want the session as owner", v.Stat, err)
	}
	before := events.Load()
	_, err = tiers.Do(t.Context(), c, tiers.Txn{Ops: []tiers.Op{create("/q/last",
		tiers.Persistent)}})
	if err != nil || events.Load() != before+1 {
		t.Errorf("create caused %d events, %v; want 1", events.Load()-before, err)
	}
	if _, err := c.Sessions().Close(t.Context(), lease).Wait(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := c.Read(t.Context(), tiers.Query{Path: "/mine"}); !errors.Is(err, tiers.ErrNoNode) {
		t.Errorf("Read(/mine) after closing the session = %v, want ErrNoNode", err)
	}
}

type slowWatcher struct{}

func (slowWatcher) Notify(tiers.Event) { <-time.After(500 * time.Millisecond) }

func TestSessionGrantedJustBeforeFailoverStaysUsable(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 3, memtier.Options{})
		h.identity = agentserver.Agent{} // untrusted, so it may use only attached sessions
		c := h.client()
		if err := c.AddWatch("/slow", tiers.ScopePersistent, slowWatcher{}); err != nil {
			t.Fatal(err)
		}
		txn := tiers.Txn{Ops: []tiers.Op{create("/slow", tiers.Persistent)}}
		if _, err := tiers.Do(t.Context(), h.Tier, txn); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(50*time.Millisecond, func() {
			host, _, _ := net.SplitHostPort(h.addrs[c.Member()[1]-'1'])
			h.net.Down(host)
		})
		l, err := c.Sessions().Open(t.Context(), 10*time.Second, func(err error) {
			t.Errorf("the session is lost: %v", err)
		})
		if err != nil {
			t.Fatal(err)
		}
		txn = tiers.Txn{Session: l.ID, Ops: []tiers.Op{create("/mine", tiers.Ephemeral)}}
		if _, err := tiers.Do(t.Context(), c, txn); err != nil {
			t.Error(err)
		}
	})
}

func TestClientFollowsRedirectToMember(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 2, memtier.Options{})
		const addr = "10.0.0.9:7400"
		l, err := h.net.Host("10.0.0.9").Listen(addr)
		if err != nil {
			t.Fatal(err)
		}
		r := agentserver.ServeRedirect(l, func() []string { return h.addrs })
		defer r.Close()
		c := Open(Config{Members: []string{addr}, Dial: h.net.Host("10.0.1.1").Dial})
		defer c.Close()
		if err := c.Ready(t.Context()); err != nil || c.Member() == "" {
			t.Errorf("Member() = %q, Ready() = %v; want a member and nil", c.Member(), err)
		}
	})
}

func TestSessionSurvivesSilentMember(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 2, memtier.Options{})
		c := h.client()
		lease, err := c.Sessions().Open(t.Context(), 4*time.Second, func(err error) {
			t.Errorf("the session is lost: %v", err)
		})
		if err != nil {
			t.Fatal(err)
		}
		txn := tiers.Txn{Session: lease.ID, Ops: []tiers.Op{create("/mine", tiers.Ephemeral)}}
		if _, err := tiers.Do(t.Context(), c, txn); err != nil {
			t.Fatal(err)
		}
		var work sync.WaitGroup
		defer work.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		work.Go(func() {
			for ctx.Err() == nil {
				c.Sessions().Touch(lease.ID)
				<-time.After(500 * time.Millisecond)
			}
		})
		previous := c.Member()
		host, _, _ := net.SplitHostPort(h.addrs[previous[1]-'1'])
		h.net.Freeze(host)
		started := time.Now()
		v, err := c.Read(t.Context(), tiers.Query{Path: "/mine"})
		if err != nil || v.Stat.EphemeralOwner != lease.ID || c.Member() == previous {
			t.Errorf("Read() on %s (previously %s) = %+v, %v; want the ephemeral from another member",
				c.Member(), previous, v.Stat, err)
		}
		if took := time.Since(started); took > 3*time.Second {
			t.Errorf("failover took %v, want at most 3s", took)
		}
		<-time.After(10 * time.Second)
		if _, err := c.Read(t.Context(), tiers.Query{Path: "/mine"}); err != nil {
			t.Error(err)
		}
		h.net.Thaw(host)
	})
}

// An oversize transaction is rejected by the client, or else discarded by the server.
func TestOversizeTxnKeepsConnection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		h.kill(0)
		h.maxTxn = 1 << 20
		h.start(0)
		c := h.client()
		op := create("/a", tiers.Persistent)
		op.Data = make([]byte, 8<<20)
		for range 2 {
			r, err := tiers.Do(t.Context(), c, tiers.Txn{Ops: []tiers.Op{op}})
			if !errors.Is(err, tiers.ErrTooLarge) || len(r.Results) != 1 {
				t.Errorf("Do() = %+v, %v; want one result and ErrTooLarge", r, err)
			}
			c.txnLimit.Store(maxTxn) // the next one is sent
		}
		op.Data = op.Data[:1<<20]
		if _, err := tiers.Do(t.Context(), c, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
			t.Error(err)
		}
	})
}

// burstValues values of burstValueSize exceed the limit of a link's send queue.
const burstValues, burstValueSize = 300, 1 << 20

// expectBurstKeepsConnection starts burstValues requests, and waits only for the first few.
func expectBurstKeepsConnection(t *testing.T, c *Client, start func() *tiers.Pending) {
	t.Helper()
	var all []*tiers.Pending
	for range burstValues {
		all = append(all, start())
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if _, err := all[2].Wait(ctx); err != nil {
		t.Errorf("the third request of the burst failed: %v", err)
	}
	if n := c.Stats().Reconnects; n != 0 {
		t.Errorf("the client reconnected %d times, want 0", n)
	}
}

func TestBurstOfLargeWritesKeepsConnection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c := h.client()
		h.net.SetDelay(100*time.Millisecond, 100*time.Millisecond)
		op := create("/a", tiers.PersistentSequential)
		op.Data = make([]byte, burstValueSize)
		expectBurstKeepsConnection(t, c, func() *tiers.Pending {
			return c.Submit(context.Background(), tiers.Txn{Ops: []tiers.Op{op}})
		})
	})
}

func TestBurstOfReadsOfOneLargeValueKeepsConnection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c := h.client()
		op := create("/a", tiers.Persistent)
		op.Data = make([]byte, burstValueSize)
		if _, err := tiers.Do(t.Context(), h.Tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
			t.Fatal(err)
		}
		h.net.SetDelay(100*time.Millisecond, 100*time.Millisecond)
		expectBurstKeepsConnection(t, c, func() *tiers.Pending {
			return c.Follow(context.Background(), tiers.Query{Path: "/a", Want: tiers.WantData}, nil)
		})
	})
}

func TestOversizeReadKeepsConnection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		h.kill(0)
		h.maxTxn = 1 << 10
		h.start(0)
		c := h.client()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		q := tiers.Query{Path: "/" + strings.Repeat("a", 100<<10)}
		_, read := c.Read(ctx, q)
		_, follow := c.Follow(ctx, q, nil).Wait(ctx)
		watch := c.AddWatch(q.Path, tiers.ScopePersistent, new(eventCounter))
		for name, err := range map[string]error{"Read": read, "Follow": follow, "AddWatch": watch} {
			if !errors.Is(err, tiers.ErrTooLarge) {
				t.Errorf("%s = %.40v, want ErrTooLarge", name, err)
			}
		}
		if n := c.Stats().Reconnects; n != 0 {
			t.Errorf("the client reconnected %d times, want 0", n)
		}
	})
}
