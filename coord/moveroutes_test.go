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
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/data/large"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/strongops"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
	"github.com/strata-coord/strata/traffic/book"
)

// moveX moves /x and its znodes to the eventual tier.
var moveX = RouteChange{Set: []Route{{Prefix: "/x", Tier: TierEventual}}, Move: true}

// moveWatcher records events.
type moveWatcher struct {
	mu     sync.Mutex
	events []string
}

func (w *moveWatcher) Notify(e tiers.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.events = append(w.events, e.Type.String()+" "+e.Path)
}

// matching returns the recorded events that start with prefix.
func (w *moveWatcher) matching(prefix string) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.events),
		func(e string) bool { return !strings.HasPrefix(e, prefix) })
}

func watchMove(t *testing.T, tier tiers.Tier, path string, scope tiers.Scope) *moveWatcher {
	t.Helper()
	w := new(moveWatcher)
	if err := tier.AddWatch(path, scope, w); err != nil {
		t.Fatal(err)
	}
	return w
}

func readMoved(t *testing.T, tier tiers.Tier, path string, want tiers.Want) (tiers.View, error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	return tier.Read(ctx, tiers.Query{Path: path, Want: want, Caller: super})
}

func isMissing(t *testing.T, tier tiers.Tier, path string) bool {
	_, err := readMoved(t, tier, path, tiers.WantStat)
	return errors.Is(err, tiers.ErrNoNode)
}

// registerAt creates an ephemeral znode in a new session.
func registerAt(t *testing.T, n interface {
	Tier() tiers.Tier
	NewSession(context.Context, time.Duration) (*Session, error)
}, path string, timeout time.Duration,
) *Session {
	t.Helper()
	s, err := n.NewSession(t.Context(), timeout)
	if err != nil {
		t.Fatal(err)
	}
	do(t, n.Tier(), s.ID(), create(path, tiers.Ephemeral))
	return s
}

func TestMoveCarriesZnodesAndWatches(t *testing.T) {
	t.Parallel()
	withNetwork(t, 2, func(t *testing.T, w *testNetwork) {
		ns := w.startVoters(3)
		leader, others := leaderOf(t, ns)
		awaitSettings(t, leader)
		n := others[0]
		// Leave a hidden znode in the eventual tier, which must not reappear.
		changeRoutes(t, n, moveX)
		do(t, n.Tier(), 0, create("/x/stale", tiers.Persistent))
		changeRoutes(t, n, RouteChange{Set: []Route{{Prefix: "/x", Tier: TierStrong},
			{Prefix: "/x/a/locks", Tier: TierStrong}}, Hide: true})

		do(t, n.Tier(), 0, create("/x", tiers.Container))
		for _, path := range []string{"/x/a", "/x/a/locks", "/x/secret"} {
			do(t, n.Tier(), 0, create(path, tiers.Persistent))
		}
		do(t, n.Tier(), 0, create("/x/box", tiers.Container))
		acl := []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "digest", ID: "a:b"}}}
		for _, path := range []string{"/x/a", "/x/secret"} {
			do(t, n.Tier(), 0, tiers.Op{Kind: tiers.OpSetData, Path: path, Data: []byte("v")})
		}
		do(t, n.Tier(), 0, tiers.Op{Kind: tiers.OpSetACL, Path: "/x/secret", ACL: acl})
		s := registerAt(t, n, "/x/box/e", 10*time.Second)
		holder := registerAt(t, n, "/x/a/locks/lock-0000000001", 10*time.Second)
		before, err := readMoved(t, n.Tier(), "/x/secret", tiers.WantStat)
		if err != nil {
			t.Fatal(err)
		}
		root := watchMove(t, n.Tier(), "/", tiers.ScopeRecursive)
		spanning := watchMove(t, n.Tier(), "/x", tiers.ScopeRecursive)
		instance := watchMove(t, n.Tier(), "/x/box/e", tiers.ScopePersistent)
		missing := watchMove(t, n.Tier(), "/x/later", tiers.ScopeData)

		plan := changeRoutes(t, n, moveX).Move
		if plan.Znodes != 5 || plan.Ephemerals != 1 || plan.Sessions != 1 || plan.Discarded != 1 {
			t.Errorf("plan = %+v, want 5 znodes, 1 ephemeral, 1 session and 1 discarded znode",
				plan)
		}
		for _, m := range ns {
			v, err := readMoved(t, m.Tier(), "/x/secret", tiers.WantACL)
			if err != nil || !slices.Equal(v.ACL, acl) || v.Stat.Version != 1 ||
				v.Stat.Ctime != before.Stat.Ctime || v.Stat.DataLength != 1 {
				t.Errorf("%s: Read(/x/secret) = %+v, %v, want the ACL, version, ctime and data from before the move",
					m.Name(), v, err)
			}
			_, err = m.Tier().Read(t.Context(),
				tiers.Query{Path: "/x/secret", Want: tiers.WantData})
			if !errors.Is(err, tiers.ErrNoAuth) || !isMissing(t, m.Tier(), "/x/stale") {
				t.Errorf("%s: /x/secret is readable (%v), or /x/stale exists", m.Name(), err)
			}
			if v, err := readMoved(t, m.Tier(), "/x/box/e", tiers.WantStat); err != nil ||
				v.Stat.EphemeralOwner != s.ID() {
				t.Errorf("%s: Stat of /x/box/e = %+v, %v, want the original owner",
					m.Name(), v.Stat, err)
			}
		}
		for _, w := range []*moveWatcher{root, spanning, instance, missing} {
			if e := append(w.matching("NodeDeleted"), w.matching("NodeCreated")...); len(e) > 0 {
				t.Errorf("events = %v, want no creations or deletions", e)
			}
		}
		do(t, n.Tier(), s.ID(), create("/x/later", tiers.Ephemeral))
		if err := errors.Join(s.Close(t.Context()), holder.Close(t.Context())); err != nil {
			t.Fatal(err)
		}
		if !isMissing(t, n.Tier(), "/x/box/e") {
			t.Error("an ephemeral znode outlived the close of its session")
		}
		for _, want := range []struct {
			w     *moveWatcher
			event string
		}{
			{root, "NodeDeleted /x/box/e"}, {spanning, "NodeDeleted /x/box/e"},
			{spanning, "NodeDeleted /x/a/locks/"}, {instance, "NodeDeleted /x/box/e"},
			{missing, "NodeCreated /x/later"},
		} {
			if e := want.w.matching(want.event); len(e) != 1 {
				t.Errorf("got %v, want one event %q", e, want.event)
			}
		}
		<-time.After(125 * time.Second) // two checks for empty containers
		if !isMissing(t, n.Tier(), "/x/box") {
			t.Error("the empty container was not deleted")
		}

		changeRoutes(t, n, RouteChange{Remove: []string{"/x"}, Hide: true})
		if v, err := readMoved(t, n.Tier(), "/x", tiers.WantDescendants); err != nil ||
			v.Count != 2 {
			t.Errorf("want only /x/a and /x/a/locks in the strong tier: %d, %v", v.Count, err)
		}
		if v, err := readMoved(t, n.Tier(), "/x/a", tiers.WantData); err != nil || len(v.Data) > 0 {
			t.Errorf("/x/a has stale data: %q, %v", v.Data, err)
		}
	})
}

func TestMoveRejectsUnmovableSubtrees(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		n := w.addNode(Config{Name: "one", Dir: t.TempDir(), MaxTxn: 5 << 20})
		ready(t, n)
		awaitSettings(t, n)
		for _, path := range []string{"/lock", "/permits", "/permits-__lock__", "/large"} {
			do(t, n.Tier(), 0, create(path, tiers.Persistent))
		}
		s := registerAt(t, n, "/lock/_c_1-latch-0000000007", 10*time.Second)
		do(t, n.Tier(), s.ID(), create("/permits/abc", tiers.Ephemeral))
		do(t, n.Tier(), s.ID(), create("/ephemeral", tiers.Ephemeral))
		big := create("/big", tiers.Persistent)
		big.Data = make([]byte, 4<<20+1)
		do(t, n.Tier(), 0, big)
		value := strings.Repeat("v", 6<<20)
		if _, err := large.Put(t.Context(), n.Tier(), large.Write{
			Path: "/large", Version: tiers.AnyVersion, Value: []byte(value),
		}); err != nil {
			t.Fatal(err)
		}
		for prefix, want := range map[string]string{
			"/lock": s.ID().String(), "/permits": "is a lock", "/ephemeral": "is ephemeral",
			"/big": "does not fit", "/large": "large value", "/": "the root",
		} {
			c := RouteChange{Set: []Route{{Prefix: prefix, Tier: TierEventual}}, Move: true}
			if _, err := n.ChangeRoutes(t.Context(), c); !errors.Is(err, tiers.ErrBadArguments) ||
				!strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", prefix, err, want)
			}
			c.Dry = true
			if got := changeRoutes(t, n, c).Move.Obstacles; len(got) != 1 {
				t.Errorf("%s: obstacles of a dry run = %q, want one", prefix, got)
			}
		}
		for _, c := range []RouteChange{
			{Set: moveX.Set, Move: true, Hide: true},
			{Set: moveX.Set, Remove: []string{"/services"}, Move: true},
		} {
			if _, err := n.ChangeRoutes(t.Context(), c); !errors.Is(err, tiers.ErrBadArguments) {
				t.Errorf("ChangeRoutes(%+v) = %v, want ErrBadArguments", c, err)
			}
		}
	})
}

func TestRouteMoveRequiresFeatureLevel2(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		old := membership.CurrentRelease()
		old.Newest = 1
		n := w.mustStartRelease(&old, "one", "10.0.0.1", t.TempDir(), 1)
		ready(t, n)
		awaitSettings(t, n)
		if _, err := n.ChangeRoutes(t.Context(), moveX); !errors.Is(err, tiers.ErrBadArguments) ||
			!strings.Contains(err.Error(), "strata upgrade") {
			t.Error(err)
		}
	})
}

func TestMovePreviewListsClientsOfAllMembers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, 3, func(cfg *Config) {
			if cfg.Name != "m3" {
				cfg.Traffic, cfg.Tag = strongops.Beside(book.NewRecorder()), "app-"+cfg.Name
			}
		})
		defer c.close()
		m1, m2, m3 := c.members[0].current(), c.members[1].current(), c.members[2].current()
		awaitSettings(t, m1)
		do(t, m1.Tier(), 0, create("/x", tiers.Persistent))
		do(t, m1.Tier(), 0, create("/y", tiers.Persistent))
		do(t, m1.Tier(), 0, tiers.Op{Kind: tiers.OpSetData, Path: "/x"})
		do(t, m2.Tier(), 0, tiers.Op{Kind: tiers.OpSetData, Path: "/y"})
		do(t, m2.Tier(), 0, tiers.Op{Kind: tiers.OpSetData, Path: "/x", Version: tiers.AnyVersion})
		do(t, m2.Tier(), 0, create("/x/n", tiers.PersistentSequential))
		plan := changeRoutes(t, m3, RouteChange{Set: moveX.Set, Move: true, Dry: true}).Move
		var got []string
		for _, x := range plan.Clients {
			got = append(got, x.Tag+": "+x.Operation)
		}
		want := []string{"app-m1: conditional setData", "app-m2: sequential create"}
		if !slices.Equal(got, want) ||
			!slices.Contains(plan.Gaps, "member m3 keeps no traffic statistics") {
			t.Errorf("clients = %q, gaps = %q, want %q and a gap for m3", got, plan.Gaps, want)
		}
		if tier := m3.Tier().Contract("/x").Tier; tier != TierStrong {
			t.Errorf("a dry run changed the route to %s", tier)
		}
	})
}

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
	return eventual.NewImporter(m.eventual).Count(func(path string) bool {
		return tiers.AtOrBelow(path, "/x")
	})
}

func TestMoveSurvivesFaults(t *testing.T) {
	t.Parallel()
	seed := uint64(0)
	for i, step := range moveSteps {
		for j, fault := range []string{"leader crash", "follower crash", "partition", "outage"} {
			seed++
			// The default run covers each step and each fault once. The long run covers all pairs.
			if i != j && longtest.Pick(true, false) {
				continue
			}
			t.Run(fmt.Sprint(step.name, " ", fault, " ", seed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { testMoveFault(t, seed, step.reached, fault) })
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

// A non-voter forwards the move to a voter, and keeps its own registration through it.
func TestMoveFromAutoInstanceWithoutVote(t *testing.T) {
	t.Parallel()
	withFleet(t, 1, 3, func(t *testing.T, s *testFleet) {
		s.boot(4)
		s.awaitVoters(3)
		i := slices.IndexFunc(s.running(), func(i int) bool { return s.node(i).member() == nil })
		n := s.node(s.running()[i])
		do(t, n.Tier(), 0, create("/x", tiers.Persistent))
		owner := registerAt(t, n, "/x/e", 10*time.Second)
		events := watchMove(t, n.Tier(), "/x/e", tiers.ScopePersistent)

		if plan := changeRoutes(t, n, moveX).Move; plan == nil || plan.Ephemerals != 1 {
			t.Fatalf("plan = %+v, want 1 ephemeral", plan)
		}
		<-time.After(30 * time.Second) // longer than the session timeout
		for _, i := range s.running() {
			tier := s.node(i).Tier()
			v, err := readMoved(t, tier, "/x/e", tiers.WantStat)
			if err != nil || v.Stat.EphemeralOwner != owner.ID() || tier.Contract("/x").Linearizable {
				t.Errorf("instance %d: Stat = %+v, %v with contract %+v, want the original owner on the eventual tier",
					i, v.Stat, err, tier.Contract("/x"))
			}
		}
		if e := events.matching("NodeDeleted"); len(e) > 0 {
			t.Errorf("events = %v, want no deletions", e)
		}
		if err := owner.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		until(t, "the registration is deleted", func() bool {
			return len(events.matching("NodeDeleted")) > 0 && isMissing(t, n.Tier(), "/x/e")
		})
	})
}

func TestMoveKeepsRegistrationAndWatchesBehindRelay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, 3, nil)
		defer c.close()
		n := c.members[0].current()
		awaitSettings(t, n)
		relay := c.openAgent("10.0.1.1", "", c.addresses()...)
		client := c.openAgent("10.0.1.2", "", relay.Addr().String())
		observer := c.openAgent("10.0.1.3", "", relay.Addr().String())
		do(t, client.Tier(), 0, create("/x", tiers.Persistent))
		do(t, client.Tier(), 0, create("/x/api", tiers.Persistent))
		owner := registerAt(t, client, "/x/api/keeper", 10*time.Second)
		stop := sync.OnceFunc(followKeeper(t, observer))
		defer stop()
		events := watchMove(t, observer.Tier(), "/x", tiers.ScopeRecursive)

		changeRoutes(t, n, moveX)
		<-time.After(30 * time.Second) // longer than the session timeout
		v, err := readMoved(t, observer.Tier(), "/x/api/keeper", tiers.WantStat)
		if tier := observer.Tier().Contract("/x").Tier; err != nil || tier != TierEventual ||
			v.Stat.EphemeralOwner != owner.ID() {
			t.Errorf("Stat = %+v, %v on the %s tier, want the original owner on the eventual tier",
				v.Stat, err, tier)
		}
		if e := events.matching("NodeDeleted"); len(e) > 0 {
			t.Errorf("events = %v, want no deletions", e)
		}
		stop()
		failOnError(t, owner.Close(t.Context()))
		until(t, "the watcher receives the deletion", func() bool {
			return len(events.matching("NodeDeleted /x/api/keeper")) > 0
		})
	})
}
