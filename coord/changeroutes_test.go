package coord

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// eventCounter is a Watcher that counts the events for one path.
type eventCounter struct {
	path  string
	count atomic.Int64
}

func (e *eventCounter) Notify(ev tiers.Event) {
	if ev.Path == e.path {
		e.count.Add(1)
	}
}

func changeRoutes(t *testing.T, n *Node, c RouteChange) RoutePlan {
	t.Helper()
	plan, err := n.ChangeRoutes(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	return plan
}

func TestChangeRoutesHidesAndRevealsZnodes(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testChangeRoutesHidesAndRevealsZnodes)
}

func testChangeRoutesHidesAndRevealsZnodes(t *testing.T, w *testNetwork) {
	ns := w.startVoters(3)
	leader, others := leaderOf(t, ns)
	awaitSettings(t, leader)
	n := others[0]
	do(t, n.Tier(), 0, create("/x", tiers.Persistent))
	do(t, n.Tier(), 0, create("/x/a", tiers.Persistent))
	do(t, n.Tier(), 0, create("/x/own", tiers.Persistent))

	// The strong and readonly tiers share a tree, so this change hides nothing.
	if plan := changeRoutes(t, n, RouteChange{Set: []Route{{Prefix: "/x", Tier: TierReadonly},
		{Prefix: "/x/own", Tier: TierStrong}}}); len(plan.Effects) > 0 {
		t.Errorf("effects = %+v, want none", plan.Effects)
	}
	if c := n.Tier().Contract("/x/a"); c.Linearizable {
		t.Errorf("Contract(/x/a) = %+v, want it not linearizable", c)
	}

	toEventual := RouteChange{Set: []Route{{Prefix: "/x", Tier: TierEventual}}}
	if _, err := n.ChangeRoutes(t.Context(), toEventual); !errors.Is(err, tiers.ErrBadArguments) ||
		!strings.Contains(err.Error(), "/x has 2 znodes") {
		t.Errorf("ChangeRoutes that would hide znodes = %v, want ErrBadArguments that counts them", err)
	}
	s, err := n.Session(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	do(t, n.Tier(), s.ID(), create("/x/lock", tiers.Ephemeral))
	toEventual.Hide = true
	if _, err := n.ChangeRoutes(t.Context(), toEventual); !errors.Is(err, tiers.ErrBadArguments) ||
		!strings.Contains(err.Error(), s.ID().String()) {
		t.Errorf("ChangeRoutes that would hide a lock = %v, want ErrBadArguments that names its session", err)
	}
	do(t, n.Tier(), 0, tiers.Op{Kind: tiers.OpDelete, Path: "/x/lock", Version: tiers.AnyVersion})

	e := &eventCounter{path: "/x/a"}
	if err := n.Tier().AddWatch("/x/a", tiers.ScopePersistent, e); err != nil {
		t.Fatal(err)
	}
	again := n.Rerouted()
	toEventual.Dry = true
	plan := changeRoutes(t, n, toEventual)
	if len(plan.Effects) != 1 || plan.Effects[0].Hidden != 2 || plan.Effects[0].Prefix != "/x" ||
		n.Tier().Contract("/x").Tier != TierReadonly {
		t.Errorf("dry run = %+v, want 2 hidden znodes under /x and no route change", plan)
	}
	toEventual.Dry = false
	changeRoutes(t, n, toEventual)
	<-again
	for _, n := range ns {
		until(t, "the member has the new route", func() bool { return n.Tier().Contract("/x").Tier == TierEventual })
		if c := n.Tier().Contract("/x/own"); c.Tier != TierStrong {
			t.Errorf("tier of /x/own = %s, want strong", c.Tier)
		}
		if _, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/x/a",
			Want: tiers.WantStat}); !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("Read of the hidden /x/a = %v, want ErrNoNode", err)
		}
	}
	if e.count.Load() != 1 {
		t.Errorf("watcher received %d events after the change, want 1", e.count.Load())
	}
	do(t, n.Tier(), 0, create("/x/a", tiers.Persistent))
	if e.count.Load() != 2 {
		t.Errorf("watcher received %d events after a create in the new tier, want 2", e.count.Load())
	}

	// Removing the routes reveals the hidden znodes.
	plan = changeRoutes(t, leader, RouteChange{Remove: []string{"/x", "/x/own"}, Hide: true})
	if len(plan.Effects) != 1 || plan.Effects[0].Appear != 2 || plan.Effects[0].Hidden != 1 {
		t.Errorf("effects = %+v, want 2 revealed znodes and 1 hidden", plan.Effects)
	}
	if v, err := leader.Tier().Read(t.Context(), tiers.Query{Path: "/x",
		Want: tiers.WantChildren}); err != nil || fmt.Sprint(v.Children) != "[a own]" {
		t.Errorf("children of /x = %v, %v, want [a own]", v.Children, err)
	}
}

// Every member must take part in a switch to another tree. An absent member would keep serving the
// previous one.
func TestChangeRoutesFailsWhileMemberIsDown(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testChangeRoutesFailsWhileMemberIsDown)
}

func testChangeRoutesFailsWhileMemberIsDown(t *testing.T, w *testNetwork) {
	ns := w.startVoters(3)
	leader, others := leaderOf(t, ns)
	awaitSettings(t, leader)
	if err := others[0].Abort(); err != nil {
		t.Fatal(err)
	}
	_, err := leader.ChangeRoutes(t.Context(),
		RouteChange{Set: []Route{{Prefix: "/x", Tier: TierEventual}}})
	if !errors.Is(err, tiers.ErrUnavailable) || !strings.Contains(err.Error(), others[0].Name()) {
		t.Errorf("ChangeRoutes = %v, want ErrUnavailable that names the crashed member", err)
	}
	if s := leader.Settings(); s.Closed != nil || leader.Tier().Contract("/x").Tier != TierStrong {
		t.Errorf("Settings() = %+v, want no closed paths and /x still strong", s)
	}
}

// A leader that fails during a route change leaves paths closed. The next leader reopens them with
// their previous routes.
func TestAbandonedRouteChangeReopensPaths(t *testing.T) {
	n := openNode(t, Config{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0"})
	ready(t, n)
	awaitSettings(t, n)
	unlock, err := n.member().committer.Lock(t.Context()) // simulates a change in progress
	if err != nil {
		t.Fatal(err)
	}
	s := n.member().agreement.Current()
	s.Closed = []string{"/x"}
	s.Revision++
	if err := n.member().committer.Commit(&s); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/x/a",
		Want: tiers.WantStat}); !errors.Is(err, tiers.ErrUnavailable) {
		t.Errorf("Read of a closed path = %v, want ErrUnavailable", err)
	}
	unlock()
	until(t, "the path is open", func() bool {
		_, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/x/a", Want: tiers.WantStat})
		return errors.Is(err, tiers.ErrNoNode)
	})
}

// Clients on all members compete for a lock while its route alternates between tiers and leadership
// moves. No client may acquire it in the eventual tier while another holds it in the strong tier.
func TestLockStaysExclusiveDuringRouteChanges(t *testing.T) {
	t.Parallel()
	for seed := uint64(4); seed < 6; seed++ {
		withNetwork(t, seed, func(t *testing.T, w *testNetwork) {
			var ns []*Node
			ips := []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}
			for i, ip := range ips {
				ns = append(ns, w.start(fmt.Sprintf("m%d", i), ip, t.TempDir(), 3, "10.0.0.1",
					"10.0.0.2", "10.0.0.3"))
			}
			ready(t, ns...)
			leader, _ := leaderOf(t, ns)
			awaitSettings(t, leader)
			do(t, leader.Tier(), 0, create("/x", tiers.Persistent))

			ctx, cancel := context.WithCancel(t.Context())
			var work sync.WaitGroup
			var held, grants, others atomic.Int64 // current strong holders, strong grants, eventual grants
			for i, n := range ns {
				random := rand.New(rand.NewPCG(seed, uint64(i)))
				work.Go(func() {
					s, err := n.NewSession(ctx, 20*time.Second)
					if err != nil {
						t.Errorf("NewSession at %s: %v", n.Name(), err)
						return
					}
					for ctx.Err() == nil {
						time.Sleep(time.Duration(random.IntN(80)) * time.Millisecond)
						if _, err := tiers.Do(ctx, n.Tier(), tiers.Txn{Session: s.ID(),
							Ops: []tiers.Op{create("/x/lock", tiers.Ephemeral)}}); err != nil {
							continue
						}
						v, err := n.member().strong.ReadLocal(tiers.Query{Path: "/x/lock",
							Want: tiers.WantStat})
						strong := err == nil && v.Stat.EphemeralOwner == s.ID()
						if !strong {
							others.Add(1)
							if held.Load() > 0 {
								t.Errorf("%s acquired the lock in the eventual tier while it is held in the strong tier", n.Name())
							}
						} else {
							grants.Add(1)
							if held.Add(1) > 1 {
								t.Errorf("%s acquired the lock while another client holds it", n.Name())
							}
							time.Sleep(15 * time.Millisecond)
							held.Add(-1)
						}
						for ctx.Err() == nil {
							_, err := tiers.Do(ctx, n.Tier(), tiers.Txn{Session: s.ID(),
								Ops: []tiers.Op{{Kind: tiers.OpDelete, Path: "/x/lock",
									Version: tiers.AnyVersion}}})
							if err == nil || errors.Is(err, tiers.ErrNoNode) {
								break
							}
							time.Sleep(time.Millisecond)
						}
					}
				})
			}
			changed := 0
			for i := 0; changed < 6 && i < 1000; i++ {
				tier := []string{TierEventual, TierStrong}[changed%2]
				_, err := ns[i%3].ChangeRoutes(ctx,
					RouteChange{Set: []Route{{Prefix: "/x", Tier: tier}}, Hide: true})
				if err == nil {
					changed++
				}
				if i%8 == 7 {
					for _, n := range ns {
						if n.member().strong.Leads() {
							_ = n.member().strong.Handover(ctx) // on failure, the leader stays
						}
					}
				}
				time.Sleep(time.Duration(7+i%5) * time.Millisecond)
			}
			cancel()
			work.Wait()
			if changed < 6 || grants.Load() == 0 || others.Load() == 0 {
				t.Errorf("seed %d: %d changes, %d strong grants, %d eventual grants, want 6 changes and grants in both tiers", seed,
					changed, grants.Load(), others.Load())
			}
		})
	}
}

// A recursive watch covers every route below its path after that path has switched tiers.
func TestRecursiveWatchCoversNestedRoutesAfterHide(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, path    string
		before, after []Route
	}{
		{"nested strong", "/x", []Route{{Prefix: "/x/in", Tier: TierStrong}}, moveX.Set},
		{"nested readonly", "/x", []Route{{Prefix: "/x/in", Tier: TierReadonly}}, moveX.Set},
		{"nested route added by the change", "/x", nil,
			[]Route{{Prefix: "/x", Tier: TierEventual}, {Prefix: "/x/in", Tier: TierStrong}}},
		{"nested eventual", "/x",
			[]Route{{Prefix: "/x", Tier: TierEventual}, {Prefix: "/x/in", Tier: TierEventual}},
			[]Route{{Prefix: "/x", Tier: TierStrong}}},
		{"watch on an ancestor", "/", []Route{{Prefix: "/x/in", Tier: TierStrong}}, moveX.Set},
	} {
		t.Run(c.name, func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				n := w.addNode(Config{Name: "one", Dir: t.TempDir()})
				ready(t, n)
				awaitSettings(t, n)
				do(t, n.Tier(), 0, create("/x", tiers.Persistent))
				do(t, n.Tier(), 0, create("/x/in", tiers.Persistent))
				if c.before != nil {
					changeRoutes(t, n, RouteChange{Set: c.before, Hide: true})
				}
				events := watchMove(t, n.Tier(), c.path, tiers.ScopeRecursive)
				changeRoutes(t, n, RouteChange{Set: c.after, Hide: true})
				for _, path := range []string{"/x/a", "/x/in/a"} {
					do(t, n.Tier(), 0, create(path, tiers.Persistent))
					synctest.Wait()
					if got := events.matching("NodeCreated " + path); len(got) != 1 {
						t.Errorf("got %v, want one event for %s", got, path)
					}
				}
			})
		})
	}
}
