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

// ear counts what a watcher hears of a path.
type ear struct {
	path  string
	heard atomic.Int64
}

func (e *ear) Notify(ev tiers.Event) {
	if ev.Path == e.path {
		e.heard.Add(1)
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

func TestChangeRoutes(t *testing.T) {
	t.Parallel()
	inWorld(t, 1, testChangeRoutes)
}

func testChangeRoutes(t *testing.T, w *world) {
	ns := w.nodesAt(3)
	leader, others := leaderOf(t, ns)
	decidedBy(t, leader)
	n := others[0]
	do(t, n.Tier(), 0, create("/x", tiers.Persistent))
	do(t, n.Tier(), 0, create("/x/a", tiers.Persistent))
	do(t, n.Tier(), 0, create("/x/own", tiers.Persistent))

	// Between strong and readonly nothing goes out of sight.
	if plan := changeRoutes(t, n, RouteChange{Set: []Route{{Prefix: "/x", Tier: TierReadonly},
		{Prefix: "/x/own", Tier: TierStrong}}}); len(plan.Effects) > 0 {
		t.Errorf("%+v", plan.Effects)
	}
	if c := n.Tier().Contract("/x/a"); c.Linearizable {
		t.Errorf("/x is still %+v", c)
	}

	toEventual := RouteChange{Set: []Route{{Prefix: "/x", Tier: TierEventual}}}
	if _, err := n.ChangeRoutes(t.Context(), toEventual); !errors.Is(err, tiers.ErrBadArguments) ||
		!strings.Contains(err.Error(), "/x has 2 znodes") {
		t.Errorf("with znodes that would be hidden: %v", err)
	}
	s, err := n.Session(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	do(t, n.Tier(), s.ID(), create("/x/lock", tiers.Ephemeral))
	toEventual.Hide = true
	if _, err := n.ChangeRoutes(t.Context(), toEventual); !errors.Is(err, tiers.ErrBadArguments) ||
		!strings.Contains(err.Error(), s.ID().String()) {
		t.Errorf("with a lock: %v", err)
	}
	do(t, n.Tier(), 0, tiers.Op{Kind: tiers.OpDelete, Path: "/x/lock", Version: tiers.AnyVersion})

	e := &ear{path: "/x/a"}
	if err := n.Tier().AddWatch("/x/a", tiers.ScopePersistent, e); err != nil {
		t.Fatal(err)
	}
	again := n.Rerouted()
	toEventual.Dry = true
	plan := changeRoutes(t, n, toEventual)
	if len(plan.Effects) != 1 || plan.Effects[0].Hidden != 2 || plan.Effects[0].Prefix != "/x" ||
		n.Tier().Contract("/x").Tier != TierReadonly {
		t.Errorf("a dry run: %+v", plan)
	}
	toEventual.Dry = false
	changeRoutes(t, n, toEventual)
	<-again
	for _, n := range ns {
		until(t, "it has the new route", func() bool { return n.Tier().Contract("/x").Tier == TierEventual })
		if c := n.Tier().Contract("/x/own"); c.Tier != TierStrong {
			t.Errorf("/x/own is %s", c.Tier)
		}
		if _, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/x/a",
			Want: tiers.WantStat}); !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("/x/a of the other tree: %v", err)
		}
	}
	if e.heard.Load() != 1 {
		t.Errorf("a watcher has heard %d events", e.heard.Load())
	}
	do(t, n.Tier(), 0, create("/x/a", tiers.Persistent))
	if e.heard.Load() != 2 {
		t.Errorf("a watcher has heard %d events after one in the new tree", e.heard.Load())
	}

	// Back again: what was hidden appears.
	plan = changeRoutes(t, leader, RouteChange{Remove: []string{"/x", "/x/own"}, Hide: true})
	if len(plan.Effects) != 1 || plan.Effects[0].Appear != 2 || plan.Effects[0].Hidden != 1 {
		t.Errorf("%+v", plan.Effects)
	}
	if v, err := leader.Tier().Read(t.Context(), tiers.Query{Path: "/x",
		Want: tiers.WantChildren}); err != nil || fmt.Sprint(v.Children) != "[a own]" {
		t.Errorf("%v, %v", v.Children, err)
	}
}

// Without one of the members no other tree is opened: it would show the old one.
func TestChangeRoutesWithoutAMember(t *testing.T) {
	t.Parallel()
	inWorld(t, 1, testChangeRoutesWithoutAMember)
}

func testChangeRoutesWithoutAMember(t *testing.T, w *world) {
	ns := w.nodesAt(3)
	leader, others := leaderOf(t, ns)
	decidedBy(t, leader)
	if err := others[0].Abort(); err != nil {
		t.Fatal(err)
	}
	_, err := leader.ChangeRoutes(t.Context(),
		RouteChange{Set: []Route{{Prefix: "/x", Tier: TierEventual}}})
	if !errors.Is(err, tiers.ErrUnavailable) || !strings.Contains(err.Error(), others[0].Name()) {
		t.Errorf("%v", err)
	}
	if s := leader.Settings(); s.Closed != nil || leader.Tier().Contract("/x").Tier != TierStrong {
		t.Errorf("%+v", s)
	}
}

// A leader that is lost in the middle of a change leaves paths closed: the next one opens them as
// they were.
func TestClosedPathsOpenAgain(t *testing.T) {
	n := openNode(t, Config{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0"})
	ready(t, n)
	decidedBy(t, n)
	unlock, err := n.member().committer.Lock(t.Context()) // as if an operator had begun here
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
		t.Errorf("a closed path: %v", err)
	}
	unlock()
	until(t, "the path is open", func() bool {
		_, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/x/a", Want: tiers.WantStat})
		return errors.Is(err, tiers.ErrNoNode)
	})
}

// While clients at all members fight for a lock, its route changes to and fro, and the leadership
// with it: nobody gets it in the eventual tree while somebody holds it in the strong one.
func TestNoLockIsHeldTwiceThroughAChange(t *testing.T) {
	t.Parallel()
	for seed := uint64(4); seed < 6; seed++ {
		inWorld(t, seed, func(t *testing.T, w *world) {
			var ns []*Node
			ips := []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}
			for i, ip := range ips {
				ns = append(ns, w.start(fmt.Sprintf("m%d", i), ip, t.TempDir(), 3, "10.0.0.1",
					"10.0.0.2", "10.0.0.3"))
			}
			ready(t, ns...)
			leader, _ := leaderOf(t, ns)
			decidedBy(t, leader)
			do(t, leader.Tier(), 0, create("/x", tiers.Persistent))

			ctx, cancel := context.WithCancel(t.Context())
			var work sync.WaitGroup
			var held, grants, others atomic.Int64 // strong holders now; grants of both trees
			for i, n := range ns {
				dice := rand.New(rand.NewPCG(seed, uint64(i)))
				work.Go(func() {
					s, err := n.NewSession(ctx, 20*time.Second)
					if err != nil {
						t.Errorf("%s: %v", n.Name(), err)
						return
					}
					for ctx.Err() == nil {
						time.Sleep(time.Duration(dice.IntN(80)) * time.Millisecond)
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
								t.Errorf("%s has the lock in the eventual tree while another one holds it", n.Name())
							}
						} else {
							grants.Add(1)
							if held.Add(1) > 1 {
								t.Errorf("%s has the lock, which another one holds", n.Name())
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
							_ = n.member().strong.Handover(ctx) // or it stays
						}
					}
				}
				time.Sleep(time.Duration(7+i%5) * time.Millisecond)
			}
			cancel()
			work.Wait()
			if changed < 6 || grants.Load() == 0 || others.Load() == 0 {
				t.Errorf("seed %d: %d changes, %d grants in the strong tree, %d in the other", seed,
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
			inWorld(t, 1, func(t *testing.T, w *world) {
				n := w.node(Config{Name: "one", Dir: t.TempDir()})
				ready(t, n)
				decidedBy(t, n)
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
