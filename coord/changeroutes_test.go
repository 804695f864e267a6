package coord

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/longtest"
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

// A leader that fails during a route change leaves paths closed. The next leader reopens them with
// their previous routes.
func TestAbandonedRouteChangeReopensPaths(t *testing.T) {
	t.Parallel()
	n := openNode(t, Config{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0"})
	ready(t, n)
	awaitSettings(t, n)
	unlock, err := n.member().rerouter.Lock(t.Context()) // simulates a change in progress
	if err != nil {
		t.Fatal(err)
	}
	s := n.member().agreement.Current()
	s.Closed = []string{"/x"}
	s.Revision++
	if err := n.member().rerouter.Commit(&s); err != nil {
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
	longtest.Search(t)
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
								t.Errorf("%s acquired the lock in the eventual tier while it is held in the strong tier",
									n.Name())
							}
						} else {
							grants.Add(1)
							if held.Add(1) > 1 {
								t.Errorf("%s acquired the lock while another client holds it",
									n.Name())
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
				t.Errorf("seed %d: %d changes, %d strong grants, %d eventual grants, want 6 changes and grants in both tiers",
					seed,
					changed, grants.Load(), others.Load())
			}
		})
	}
}
