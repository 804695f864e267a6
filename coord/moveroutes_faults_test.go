package coord

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// moveSteps detect the progress of a move on its leader.
var moveSteps = []struct {
	name    string
	reached func(m *member) bool
}{
	{"paused", func(m *member) bool { return m.agreement.Current().Move != nil }},
	{"copied", func(m *member) bool { return copiesOfX(m) > 0 }},
	{"switched", func(m *member) bool { return m.tier.Contract("/x").Tier == TierEventual }},
	{"purging", func(m *member) bool {
		_, err := m.strong.ReadLocal(tiers.Query{Path: "/x/api/keeper"})
		return err != nil
	}},
}

func copiesOfX(m *member) int {
	return m.eventual.Importer().Count(func(path string) bool {
		return tiers.AtOrBelow(path, "/x")
	})
}

// A crash, partition or outage interrupts each step of a route's move to the eventual tier. The
// move completes or can be repeated, and loses no acknowledged write, live registration or watch.
func TestMoveSurvivesFaults(t *testing.T) {
	t.Parallel()
	seed := uint64(0)
	for i, step := range moveSteps {
		for j, fault := range []string{"leader crash", "follower crash", "partition", "outage"} {
			seed++
			// Level 2 covers each step and each fault once, and level 3 covers all pairs.
			if i != j && longtest.Pick(true, false) || longtest.Level1() && i%2 == 1 {
				continue
			}
			t.Run(fmt.Sprint(step.name, " ", fault, " ", seed), func(t *testing.T) {
				faketime.Test(t, func(t *testing.T) { testMoveFault(t, seed, step.reached, fault) })
			})
		}
	}
}

// moveLoad writes and reads through the given tiers until stop is called, which returns the paths
// of the acknowledged creates. No successful read may lack the stable instance.
func moveLoad(t *testing.T, through ...tiers.Tier) (stop func() []string) {
	ctx, cancel := context.WithCancel(t.Context())
	var work sync.WaitGroup
	acknowledged := make([][]string, len(through))
	for i, tier := range through {
		work.Go(func() {
			for pause := 5 * time.Millisecond; ctx.Err() == nil; pause += pause / 10 {
				<-time.After(pause)
				path := fmt.Sprintf("/x/log/%d-%d", i, pause)
				if _, err := tiers.Do(ctx, tier,
					tiers.Txn{Ops: []tiers.Op{create(path, tiers.Persistent)}}); err == nil {
					acknowledged[i] = append(acknowledged[i], path)
				}
				v, err := readMoved(t, tier, "/x/api", tiers.WantChildren)
				if errors.Is(err, tiers.ErrNoNode) ||
					err == nil && !slices.Contains(v.Children, "keeper") {
					t.Errorf("reader %d: children = %v, %v, want keeper among them",
						i, v.Children, err)
				}
			}
		})
	}
	return func() []string {
		cancel()
		work.Wait()
		return slices.Concat(acknowledged...)
	}
}

// followKeeper fails the test if a discovery watcher ever lacks the stable instance.
func followKeeper(t *testing.T, n discovery.Reader) (stop func()) {
	w, err := discovery.Watch(t.Context(), n, "/x/api")
	if err != nil {
		t.Fatal(err)
	}
	var work sync.WaitGroup
	work.Go(func() {
		for range w.Changes(t.Context()) {
			if !slices.ContainsFunc(w.Instances(),
				func(i discovery.Instance) bool { return i.ID == "keeper" }) {
				t.Errorf("a discovery watcher lost the instance: %v", w.Instances())
			}
		}
	})
	return func() {
		w.Close()
		work.Wait()
	}
}

func testMoveFault(t *testing.T, seed uint64, reached func(*member) bool, fault string) {
	c := newTestCluster(t, seed, 3, nil)
	defer c.close()
	c.net.SetDelay(time.Millisecond, 3*time.Millisecond)
	random := rand.New(rand.NewPCG(seed, 0))
	leader, others := leaderOf(t,
		[]*Node{c.members[0].current(), c.members[1].current(), c.members[2].current()})
	awaitSettings(t, leader)
	victim, bystander := leader, others[1]
	if fault == "follower crash" {
		victim = others[0]
	}
	if seed%3 == 0 {
		changeRoutes(t, leader, RouteChange{Set: []Route{{Prefix: "/x", Tier: TierReadonly}}})
	}
	a := openAgent(t, c, 0, agent.TLS{})
	defer a.Close()
	for _, path := range []string{"/x", "/x/api", "/x/log"} {
		do(t, a.Tier(), 0, create(path, tiers.Persistent))
	}
	keeper := registerAt(t, a, "/x/api/keeper", 20*time.Second)
	closer := registerAt(t, a, "/x/api/closer", 20*time.Second)
	orphan := registerAt(t, victim, "/x/api/orphan", 4*time.Second)
	<-time.After(time.Second)
	var watchers []*moveWatcher
	clients := []tiers.Provider{a, bystander}
	if fault == "outage" {
		clients = clients[:1]
	}
	var through []tiers.Tier
	for _, n := range clients {
		defer followKeeper(t, n)()
		through = append(through, n.Tier())
		watchers = append(watchers, watchMove(t, n.Tier(), "/", tiers.ScopeRecursive),
			watchMove(t, n.Tier(), "/x/api/keeper", tiers.ScopePersistent))
	}
	stop := moveLoad(t, through...)

	var work sync.WaitGroup
	work.Go(func() { _, _ = leader.ChangeRoutes(t.Context(), moveX) }) // the fault may abort it
	for began := time.Now(); !reached(leader.member()); <-time.After(500 * time.Microsecond) {
		if time.Since(began) > 5*time.Second {
			t.Error("the move did not reach the step")
			break
		}
	}
	<-time.After(time.Duration(random.IntN(4000)) * time.Microsecond)
	work.Go(func() { _ = closer.Close(t.Context()) }) // if the close is lost, the session expires
	down := []string{victim.Name()}
	switch fault {
	case "partition":
		down = nil
		c.net.Partition([]string{c.Host(victim.Name())},
			[]string{c.Host(others[0].Name()), c.Host(others[1].Name()), "10.0.1.1"})
	case "outage":
		down = c.Members()
	}
	for _, name := range down {
		c.Kill(name, 0)
	}
	<-time.After(time.Duration(1+random.IntN(12)) * time.Second / time.Duration(max(1, len(down))))
	c.net.Heal()
	for _, name := range down {
		if err := c.Start(name); err != nil {
			t.Error(err)
		}
	}
	c.starts.Wait()
	work.Wait()
	_ = orphan.Close(t.Context()) // it has expired, unless its member was only briefly partitioned
	everywhere := func(desc string, ok func(n *Node) bool) {
		t.Helper()
		for began := time.Now(); slices.ContainsFunc(c.members,
			func(m *testMember) bool { return !ok(m.current()) }); <-time.After(100 * time.Millisecond) {
			if time.Since(began) > time.Minute {
				t.Errorf("timed out waiting until %s", desc)
				return
			}
		}
	}
	everywhere("the move is over", func(n *Node) bool {
		return tiers.Sync(t.Context(), n.member().strong, "/") == nil &&
			n.member().agreement.Current().Move == nil
	})
	n := c.members[0].current()
	if n.Tier().Contract("/x").Tier != TierEventual {
		t.Log("the fault aborted the move")
		everywhere("the aborted copy is deleted",
			func(n *Node) bool { return copiesOfX(n.member()) == 0 })
		everywhere("a second attempt succeeds", func(*Node) bool {
			_, err := n.ChangeRoutes(t.Context(), moveX)
			return err == nil
		})
	}
	acknowledged := stop()
	everywhere("only the live instance and all writes remain", func(n *Node) bool {
		v, _ := readMoved(t, n.Tier(), "/x/api", tiers.WantChildren) // an error leaves v empty
		return slices.Equal(v.Children, []string{"keeper"}) &&
			isMissing(t, n.member().strong, "/x") &&
			!slices.ContainsFunc(acknowledged,
				func(p string) bool { return isMissing(t, n.Tier(), p) })
	})
	for i, w := range watchers {
		if e := slices.DeleteFunc(w.matching("NodeDeleted"), func(e string) bool {
			return strings.HasSuffix(e, "closer") || strings.HasSuffix(e, "orphan")
		}); len(e) > 0 {
			t.Errorf("watcher %d got false deletions: %v", i, e)
		}
	}
	do(t, a.Tier(), keeper.ID(), create("/x/api/new", tiers.Ephemeral))
	do(t, a.Tier(), 0,
		tiers.Op{Kind: tiers.OpDelete, Path: "/x/api/new", Version: tiers.AnyVersion})
	seen := make([]int, len(watchers))
	<-time.After(2 * time.Second)
	for i, w := range watchers {
		seen[i] = len(w.matching("NodeDataChanged /x/api/keeper"))
	}
	do(t, n.Tier(), 0,
		tiers.Op{Kind: tiers.OpSetData, Path: "/x/api/keeper", Version: tiers.AnyVersion})
	<-time.After(2 * time.Second)
	for i, w := range watchers {
		if len(w.matching("NodeDataChanged /x/api/keeper")) == seen[i] {
			t.Errorf("watcher %d missed a change after the move", i)
		}
	}
}
