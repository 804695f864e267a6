package discovery_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const sharedID = "web-0"

// registerShared registers addr under sharedID.
func registerShared(t *testing.T, n discovery.Node, dir, addr string) *discovery.Registration {
	t.Helper()
	r, err := discovery.Register(t.Context(), n, dir, discovery.Instance{ID: sharedID, Addr: addr})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// wantShared checks the address that is registered under sharedID. It is empty if there is none.
func wantShared(t *testing.T, n discovery.Reader, dir, want string) {
	t.Helper()
	synctest.Wait()
	var got string
	i, err := discovery.Get(t.Context(), n, dir, sharedID)
	if err == nil {
		got = i.Addr
	} else if !errors.Is(err, tiers.ErrNoNode) {
		t.Fatal(err)
	}
	if got != want {
		t.Errorf("registered address = %q, want %q", got, want)
	}
}

func wantReplaced(t *testing.T, r *discovery.Registration) {
	t.Helper()
	synctest.Wait()
	if !errors.Is(r.Err(), discovery.ErrReplaced) || r.Registered() {
		t.Errorf("Registered() = %v, Err() = %v, want false, ErrReplaced", r.Registered(), r.Err())
	}
}

func setWeight(t *testing.T, r *discovery.Registration, weight float64) {
	t.Helper()
	if err := r.Update(t.Context(), func(i *discovery.Instance) { i.Weight = weight }); err != nil {
		t.Error(err)
	}
}

func TestReplacedInstanceWaitsWithoutRequestsAndReturns(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		tier := &countingTier{Tier: c.Sessions.Tier()}
		first, second := c.memberWith(tier), c.member()
		defer first.Leave()
		defer second.Leave()
		a := registerShared(t, first, service, "a:1")
		defer unregister(t, a)
		b := registerShared(t, second, service, "b:1")
		advance(time.Second)
		wantReplaced(t, a)

		requests := func() int64 { return tier.reads.Load() + tier.follows.Load() + tier.txns.Load() }
		before := requests()
		advance(50 * time.Second) // until shortly before the periodic check
		if n := requests() - before; n != 0 {
			t.Errorf("requests while the instance waits = %d, want 0", n)
		}
		err := a.Update(t.Context(), func(i *discovery.Instance) { i.Addr = "a:2" })
		if !errors.Is(err, discovery.ErrReplaced) {
			t.Errorf("Update() while replaced = %v, want ErrReplaced", err)
		}
		wantShared(t, first, service, "b:1")

		unregister(t, b)
		advance(time.Second)
		wantShared(t, first, service, "a:2")
		if !a.Registered() || a.Err() != nil {
			t.Errorf("Registered() = %v, Err() = %v, want true, nil", a.Registered(), a.Err())
		}
	})
}

// eventlessTier sets no watch with Follow, like a tier on which an ACL hides all events.
type eventlessTier struct{ tiers.Tier }

func (e eventlessTier) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	q.Watch = nil
	return e.Tier.Follow(ctx, q, after)
}

func TestReplacedInstanceReturnsWithoutEventOfDeletion(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		first, second := c.memberWith(eventlessTier{c.Sessions.Tier()}), c.member()
		defer first.Leave()
		defer second.Leave()
		a := registerShared(t, first, service, "a:1")
		defer unregister(t, a)
		b := registerShared(t, second, service, "b:1")
		if err := a.Update(t.Context(), func(i *discovery.Instance) { i.Weight = 2 }); err == nil {
			t.Error("Update() after the takeover = nil, want ErrReplaced")
		}

		unregister(t, b)
		advance(62 * time.Second)
		wantShared(t, first, service, "a:1")
	})
}

func TestReplacedInstanceKeepsWaitingAfterSessionLoss(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		first, second := c.member(), c.member()
		defer first.Leave()
		defer second.Leave()
		a := registerShared(t, first, service, "a:1")
		defer unregister(t, a)
		b := registerShared(t, second, service, "b:1")
		for range 2 {
			first.Leave()
			advance(time.Minute)
			wantReplaced(t, a)
			wantShared(t, second, service, "b:1")
		}
		b.Abandon()
		second.Leave()
		advance(time.Second)
		wantShared(t, first, service, "a:1")
	})
}

func TestOnlyFirstPassedCheckTakesIDOver(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		first, second := c.member(), c.member()
		defer first.Leave()
		defer second.Leave()
		b := registerShared(t, second, service, "b:1")
		var p fakeProbe
		p.setResult(errUnhealthy)
		a := first.register(t, discovery.Instance{ID: sharedID, Addr: "a:1",
			Check: discovery.Check{Probe: p.Probe, Every: time.Second}})
		defer unregister(t, a)
		wantShared(t, first, service, "b:1")
		p.setResult(nil)
		advance(5 * time.Second)
		wantShared(t, first, service, "a:1")

		p.setResult(errUnhealthy)
		advance(10 * time.Second)
		wantShared(t, first, service, "b:1")
		first.Leave()
		p.setResult(nil)
		advance(10 * time.Second)
		wantReplaced(t, a)
		p.setResult(errUnhealthy)
		advance(10 * time.Second)
		wantShared(t, first, service, "b:1")

		unregister(t, b)
		advance(10 * time.Second)
		wantShared(t, first, service, "")
		p.setResult(nil)
		advance(5 * time.Second)
		wantShared(t, first, service, "a:1")
	})
}

func TestReplacedInstanceDrainsImmediatelyDuringOutage(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		first, second := c.member(), c.member()
		defer first.Leave()
		defer second.Leave()
		a := registerShared(t, first, service, "a:1")
		b := registerShared(t, second, service, "b:1")
		advance(time.Second)

		c.SetUnavailable(tiers.ErrUnavailable)
		began := time.Now()
		if err := a.Drain(t.Context(), nil); err != nil || time.Since(began) > 0 {
			t.Errorf("Drain() = %v after %v, want nil immediately", err, time.Since(began))
		}
		c.SetUnavailable(nil)
		if err := a.Update(t.Context(), func(*discovery.Instance) {}); !errors.Is(err, tiers.ErrClosed) {
			t.Errorf("Update() after Drain = %v, want ErrClosed", err)
		}
		wantShared(t, first, service, "b:1")
		unregister(t, b)
		advance(time.Minute)
		wantShared(t, first, service, "")
	})
}

func TestReplacedInstanceReturnsAfterFailedRead(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		tier := &failingTier{Tier: c.Sessions.Tier()}
		first, second := c.memberWith(tier), c.member()
		defer first.Leave()
		defer second.Leave()
		a := registerShared(t, first, service, "a:1")
		defer unregister(t, a)
		b := registerShared(t, second, service, "b:1")
		advance(time.Second)

		tier.fail.Store(true)
		unregister(t, b)
		advance(time.Minute)
		tier.fail.Store(false)
		advance(time.Minute)
		wantShared(t, second, service, "a:1")
	})
}

// overtakenTier calls a function once, between a takeover and its response.
type overtakenTier struct {
	tiers.Tier
	after func()
}

func (o *overtakenTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	receipt, err := o.Tier.Submit(ctx, txn).Wait(ctx)
	if f := o.after; f != nil && err == nil && len(txn.Ops) > 1 {
		o.after = nil
		f()
	}
	return tiers.Completed(receipt, err)
}

func TestInstanceReplacedDuringRegisterWaits(t *testing.T) {
	t.Parallel()
	clustertest.Run(t, memtier.Options{}, func(t *testing.T, base *clustertest.Cluster) {
		c := &cluster{Cluster: base, t: t}
		tier := &overtakenTier{Tier: c.Sessions.Tier()}
		first, second, third := c.member(), c.memberWith(tier), c.member()
		defer first.Leave()
		defer second.Leave()
		defer third.Leave()
		registerShared(t, first, service, "a:1").Abandon()

		var latest *discovery.Registration
		tier.after = func() { latest = registerShared(t, third, service, "c:1") }
		b := registerShared(t, second, service, "b:1")
		defer unregister(t, b)
		wantReplaced(t, b)
		wantShared(t, first, service, "c:1")
		unregister(t, latest)
		wantShared(t, first, service, "b:1")
	})
}

// interceptingTier calls a function once, before it submits the next transaction with a given kind
// of operation.
type interceptingTier struct {
	tiers.Tier
	kind   tiers.OpKind
	before atomic.Pointer[func()]
}

func (i *interceptingTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	for _, op := range txn.Ops {
		if op.Kind != i.kind {
			continue
		}
		if f := i.before.Swap(nil); f != nil {
			(*f)()
		}
	}
	return i.Tier.Submit(ctx, txn)
}

// interceptedNode is a node whose requests pass through another tier.
type interceptedNode struct {
	discovery.Node
	tier tiers.Tier
}

func (n interceptedNode) Tier() tiers.Tier { return n.tier }

// onEachRoute runs f in a real cluster of three members, for a service on an eventual route and for
// one on a strong route.
func onEachRoute(t *testing.T, f func(t *testing.T, c *coordtest.Cluster, dir string)) {
	t.Parallel()
	for name, dir := range map[string]string{"eventual": service, "strong": "/strong/api"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			faketime.Test(t, func(t *testing.T) { f(t, seeded.NewCluster(t, 3), dir) })
		})
	}
}

// The successor registers after the predecessor has checked the znode, but before its write.
func TestWriteInFlightSparesSuccessor(t *testing.T) {
	onEachRoute(t, func(t *testing.T, c *coordtest.Cluster, dir string) {
		update := func(r *discovery.Registration) {
			_ = r.Update(t.Context(), func(i *discovery.Instance) { i.Weight = 2 })
		}
		closeIt := func(r *discovery.Registration) { unregister(t, r) }
		node := c.Agent(c.AddAgent())
		for name, write := range map[string]func(*discovery.Registration){
			"Update": update, "Close": closeIt,
		} {
			tier := &interceptingTier{Tier: tiers.Uncached(node.Tier()), kind: tiers.OpSetData}
			a := registerShared(t, interceptedNode{node, tier}, dir, "a:1")
			advance(time.Second)

			var b *discovery.Registration
			var created tiers.View
			read := tiers.Query{Path: dir + "/" + sharedID, Want: tiers.WantStat}
			tier.before.Store(new(func() {
				b = registerShared(t, c.Node(0), dir, "b:1")
				<-time.After(time.Second) // for gossip
				created, _ = c.Node(0).Tier().Read(t.Context(), read)
			}))
			write(a)
			advance(2 * time.Second)
			now, err := c.Node(0).Tier().Read(t.Context(), read)
			if err != nil || now.Stat != created.Stat {
				t.Errorf("successor's znode after %s = %+v, %v, want it unchanged: %+v",
					name, now.Stat, err, created.Stat)
			}
			unregister(t, a)
			unregister(t, b)
		}
	})
}

func TestMoveToNewSessionSparesSuccessor(t *testing.T) {
	t.Parallel()
	clustertest.Run(t, memtier.Options{}, func(t *testing.T, base *clustertest.Cluster) {
		c := &cluster{Cluster: base, t: t}
		tier := &interceptingTier{Tier: c.Sessions.Tier(), kind: tiers.OpDelete}
		first, second := c.memberWith(tier), c.member()
		defer first.Leave()
		defer second.Leave()
		a := registerShared(t, first, service, "a:1")
		defer unregister(t, a)
		advance(time.Second)

		successor := make(chan *discovery.Registration, 1)
		tier.before.Store(new(func() { successor <- registerShared(t, second, service, "b:1") }))
		first.LastSession().Abandon(t.Context(), tiers.ErrSessionExpired)
		defer unregister(t, <-successor)
		advance(time.Second)
		wantShared(t, second, service, "b:1")
		wantReplaced(t, a)
	})
}

func TestUpdateNeedsOneTransactionInCluster(t *testing.T) {
	onEachRoute(t, func(t *testing.T, c *coordtest.Cluster, dir string) {
		node := c.Agent(c.AddAgent())
		tier := &countingTier{Tier: tiers.Uncached(node.Tier())}
		r := registerShared(t, interceptedNode{node, tier}, dir, "a:1")
		defer unregister(t, r)
		advance(time.Second)
		before := tier.txns.Load() + tier.reads.Load()
		setWeight(t, r, 2)
		setWeight(t, r, 3)
		if n := tier.txns.Load() + tier.reads.Load() - before; n != 2 {
			t.Errorf("requests of two updates = %d, want 2", n)
		}
	})
}

func TestPartitionedPredecessorWaitsForSuccessor(t *testing.T) {
	onEachRoute(t, func(t *testing.T, c *coordtest.Cluster, dir string) {
		var logs clustertest.LogBuffer
		first := c.AddAgent(func(cfg *agent.Config) { cfg.Logger = logs.Logger() })
		a := registerShared(t, c.Agent(first), dir, "a:1")
		defer unregister(t, a)
		const keepsSession, losesSession = 3 * time.Second, 20 * time.Second
		for round, outage := range []time.Duration{keepsSession, losesSession} {
			c.Isolate(first)
			a.Report(float64(round + 1)) // a write waits for the connection
			advance(outage)
			b := registerShared(t, c.Node(0), dir, "b:1")
			advance(time.Second)
			c.Heal()
			advance(15 * time.Second)
			wantShared(t, c.Node(0), dir, "b:1")
			wantReplaced(t, a)

			c.Isolate(first) // the agent misses the deletion
			unregister(t, b)
			advance(outage)
			c.Heal()
			advance(15 * time.Second)
			wantShared(t, c.Node(0), dir, "a:1")
			for _, message := range []string{"until the ID is free", "has registered again"} {
				if n := strings.Count(logs.String(), message); n != round+1 {
					t.Errorf("log lines with %q = %d, want %d", message, n, round+1)
				}
			}
		}
	})
}

func TestWaitingInstancesDoNotCompete(t *testing.T) {
	onEachRoute(t, func(t *testing.T, c *coordtest.Cluster, dir string) {
		var all []*discovery.Registration
		for i, addr := range []string{"a:1", "b:1", "c:1"} {
			all = append(all, registerShared(t, c.Node(i), dir, addr))
			advance(time.Second)
		}
		unregister(t, all[2])
		advance(3 * time.Second)
		winner, loser, want := 0, 1, "a:1"
		if all[1].Registered() {
			winner, loser, want = 1, 0, "b:1"
		}
		for range 20 {
			wantReplaced(t, all[loser])
			wantShared(t, c.Node(2), dir, want)
			advance(250 * time.Millisecond)
		}

		// The loser must leave no hidden znode that the end of the winner's session would reveal.
		unregister(t, all[loser])
		all[winner].Abandon()
		c.ExpireSessions(winner)
		advance(3 * time.Second)
		wantShared(t, c.Node(2), dir, "")
	})
}
