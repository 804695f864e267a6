package coord

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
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

func TestMoveToEventualTierKeepsZnodesAndWatches(t *testing.T) {
	longtest.Slow(t)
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

		plan := changeRoutes(t, n, RouteChange{Set: moveX.Set, Move: true, DiscardHidden: true}).Move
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

// Curator's TreeCache ignores data whose mzxid does not exceed the one that it has.
func TestMoveToEventualTierRaisesMzxid(t *testing.T) {
	withMoveCluster(t, func(t *testing.T, _ *testCluster, ns []*Node) {
		tier := ns[0].Tier()
		do(t, tier, 0, create("/x", tiers.Persistent))
		before := mustReadMoved(t, tier, "/x", tiers.WantStat).Stat.Mzxid
		changeRoutes(t, ns[0], moveX)
		if after := mustReadMoved(t, tier, "/x", tiers.WantStat).Stat.Mzxid; after <= before {
			t.Errorf("mzxid after the move = %v, want more than %v", after, before)
		}
	})
}

func TestAutoNonVoterForwardsRouteMoveAndKeepsItsRegistration(t *testing.T) {
	longtest.Slow(t)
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
	faketime.Test(t, func(t *testing.T) {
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
