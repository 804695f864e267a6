//go:build integration || long

package routing_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

// Routing a path to the eventual tier makes its strong znodes inaccessible. They reappear when the
// route is removed.
func TestChangeRoutesHidesAndRevealsZnodes(t *testing.T) {
	t.Parallel()
	faketime.Test(t, testChangeRoutesHidesAndRevealsZnodes)
}

func testChangeRoutesHidesAndRevealsZnodes(t *testing.T) {
	ns := startCluster(t, 3)
	leader, others := ns[0], ns[1:]
	n := others[0]
	do(t, n.Tier(), 0, create("/x", tiers.Persistent))
	do(t, n.Tier(), 0, create("/x/a", tiers.Persistent))
	do(t, n.Tier(), 0, create("/x/own", tiers.Persistent))

	// The strong and readonly tiers share a tree, so this change hides nothing.
	if plan := changeRoutes(t, n, coord.RouteChange{Set: []coord.Route{{Prefix: "/x",
		Tier: coord.TierReadonly},
		{Prefix: "/x/own", Tier: coord.TierStrong}}}); len(plan.Effects) > 0 {
		t.Errorf("effects = %+v, want none", plan.Effects)
	}
	if c := n.Tier().Contract("/x/a"); c.Linearizable {
		t.Errorf("Contract(/x/a) = %+v, want it not linearizable", c)
	}

	toEventual := coord.RouteChange{Set: []coord.Route{{Prefix: "/x", Tier: coord.TierEventual}}}
	if _, err := n.ChangeRoutes(t.Context(), toEventual); !errors.Is(err, tiers.ErrBadArguments) ||
		!strings.Contains(err.Error(), "/x has 2 znodes") {
		t.Errorf("ChangeRoutes that would hide znodes = %v, want ErrBadArguments that counts them",
			err)
	}
	s, err := n.Session(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	do(t, n.Tier(), s.ID(), create("/x/lock", tiers.Ephemeral))
	toEventual.Hide = true
	if _, err := n.ChangeRoutes(t.Context(), toEventual); !errors.Is(err, tiers.ErrBadArguments) ||
		!strings.Contains(err.Error(), s.ID().String()) {
		t.Errorf("ChangeRoutes that would hide a lock = %v, want ErrBadArguments that names its session",
			err)
	}
	do(t, n.Tier(), 0, tiers.Op{Kind: tiers.OpDelete, Path: "/x/lock", Version: tiers.AnyVersion})

	e := watch(t, n, "/x/a", tiers.ScopePersistent)
	again := n.Rerouted()
	toEventual.Dry = true
	plan := changeRoutes(t, n, toEventual)
	if len(plan.Effects) != 1 || plan.Effects[0].Hidden != 2 || plan.Effects[0].Prefix != "/x" ||
		n.Tier().Contract("/x").Tier != coord.TierReadonly {
		t.Errorf("dry run = %+v, want 2 hidden znodes under /x and no route change", plan)
	}
	toEventual.Dry = false
	changeRoutes(t, n, toEventual)
	<-again
	for _, n := range ns {
		polltest.Until(t, "the member has the new route", 5*time.Millisecond, 30*time.Second,
			func() bool {
				return n.Tier().Contract("/x").Tier == coord.TierEventual
			})
		if c := n.Tier().Contract("/x/own"); c.Tier != coord.TierStrong {
			t.Errorf("tier of /x/own = %s, want strong", c.Tier)
		}
		if _, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/x/a",
			Want: tiers.WantStat}); !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("Read of the hidden /x/a = %v, want ErrNoNode", err)
		}
	}
	if e.count("/x/a") != 1 {
		t.Errorf("watcher received %d events after the change, want 1", e.count("/x/a"))
	}
	do(t, n.Tier(), 0, create("/x/a", tiers.Persistent))
	if e.count("/x/a") != 2 {
		t.Errorf("watcher received %d events after a create in the new tier, want 2",
			e.count("/x/a"))
	}

	// Removing the routes reveals the hidden znodes.
	plan = changeRoutes(t, leader, coord.RouteChange{Remove: []string{"/x", "/x/own"}, Hide: true})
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
	faketime.Test(t, testChangeRoutesFailsWhileMemberIsDown)
}

func testChangeRoutesFailsWhileMemberIsDown(t *testing.T) {
	ns := startCluster(t, 3)
	leader, others := ns[0], ns[1:]
	if err := others[0].Abort(); err != nil {
		t.Fatal(err)
	}
	_, err := leader.ChangeRoutes(t.Context(),
		coord.RouteChange{Set: []coord.Route{{Prefix: "/x", Tier: coord.TierEventual}}})
	if !errors.Is(err, tiers.ErrUnavailable) || !strings.Contains(err.Error(), others[0].Name()) {
		t.Errorf("ChangeRoutes = %v, want ErrUnavailable that names the crashed member", err)
	}
	if s := leader.Settings(); s.Closed != nil ||
		leader.Tier().Contract("/x").Tier != coord.TierStrong {
		t.Errorf("Settings() = %+v, want no closed paths and /x still strong", s)
	}
}

// A recursive watch covers every route below its path after that path has switched tiers.
func TestRecursiveWatchCoversNestedRoutesAfterHide(t *testing.T) {
	t.Parallel()
	eventualX := []coord.Route{{Prefix: "/x", Tier: coord.TierEventual}}
	for _, c := range []struct {
		name, path    string
		before, after []coord.Route
	}{
		{"nested strong", "/x", []coord.Route{{Prefix: "/x/in", Tier: coord.TierStrong}}, eventualX},
		{"nested readonly", "/x", []coord.Route{{Prefix: "/x/in", Tier: coord.TierReadonly}},
			eventualX},
		{"nested route added by the change", "/x", nil,
			[]coord.Route{{Prefix: "/x", Tier: coord.TierEventual},
				{Prefix: "/x/in", Tier: coord.TierStrong}}},
		{"nested eventual", "/x",
			[]coord.Route{{Prefix: "/x", Tier: coord.TierEventual},
				{Prefix: "/x/in", Tier: coord.TierEventual}},
			[]coord.Route{{Prefix: "/x", Tier: coord.TierStrong}}},
		{"watch on an ancestor", "/", []coord.Route{{Prefix: "/x/in", Tier: coord.TierStrong}},
			eventualX},
	} {
		t.Run(c.name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				n := startCluster(t, 1)[0]
				do(t, n.Tier(), 0, create("/x", tiers.Persistent))
				do(t, n.Tier(), 0, create("/x/in", tiers.Persistent))
				if c.before != nil {
					changeRoutes(t, n, coord.RouteChange{Set: c.before, Hide: true})
				}
				events := watch(t, n, c.path, tiers.ScopeRecursive)
				changeRoutes(t, n, coord.RouteChange{Set: c.after, Hide: true})
				for _, path := range []string{"/x/a", "/x/in/a"} {
					do(t, n.Tier(), 0, create(path, tiers.Persistent))
					synctest.Wait()
					if got := events.count(path, tiers.NodeCreated); got != 1 {
						t.Errorf("got %d NodeCreated events for %s, want 1", got, path)
					}
				}
			})
		})
	}
}
