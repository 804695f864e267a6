package coord

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

func setChangeLog(t *testing.T, n *Node, r Route) error {
	_, err := n.ChangeRoutes(t.Context(), RouteChange{Set: []Route{r}})
	return err
}

func TestChangeLogRequiresFeatureLevel9(t *testing.T) {
	t.Parallel()
	withNetwork(t, 4, func(t *testing.T, w *testNetwork) {
		route := Route{Prefix: "/sched", Tier: TierStrong, Changes: 1 << 20}
		cfg := Config{
			Name: "one", Dir: t.TempDir(), Bind: "10.0.0.1:7400", Network: w.net.Host("10.0.0.1"),
			Logger: testLogger("one"), InitialRoutes: []Route{route}, releaseOverride: previousRelease(),
		}
		n, err := Open(t.Context(), cfg)
		failOnError(t, err)
		ready(t, n)
		before := n.Settings()
		for _, r := range before.Routes {
			if r.Changes != 0 {
				t.Errorf("initial route below level 9 = %v, want it without a change log", r)
			}
		}
		err = setChangeLog(t, n, route)
		if !errors.Is(err, tiers.ErrBadArguments) || !strings.Contains(err.Error(), "strata upgrade") {
			t.Errorf("ChangeRoutes below level 9 = %v, want a refusal that names strata upgrade", err)
		}
		if got := n.Settings().Revision; got != before.Revision {
			t.Errorf("revision after the refusal = %d, want %d", got, before.Revision)
		}
		failOnError(t, n.Close())

		cfg.releaseOverride = nil
		n, err = Open(t.Context(), cfg)
		failOnError(t, err)
		defer n.Close()
		ready(t, n)
		_, err = n.Upgrade(t.Context())
		failOnError(t, errors.Join(err, setChangeLog(t, n, route)))
		want := ChangeLogStatus{Prefix: route.Prefix, Capacity: route.Changes}
		if logs := n.Status().ChangeLogs; len(logs) != 1 || logs[0] != want {
			t.Errorf("change logs after the upgrade = %+v, want %+v", logs, want)
		}

		for _, invalid := range []Route{
			{Prefix: "/a", Tier: TierEventual, Changes: 1 << 20},
			{Prefix: "/a", Tier: TierStrong, Changes: 64},
			{Prefix: "/a", Tier: TierStrong, Changes: 17 << 30},
		} {
			if err := setChangeLog(t, n, invalid); !errors.Is(err, tiers.ErrBadArguments) {
				t.Errorf("ChangeRoutes(%v) = %v, want ErrBadArguments", invalid, err)
			}
		}
	})
}

func TestAutoNonVoterEnablesChangeLog(t *testing.T) {
	t.Parallel()
	withFleet(t, 1, 3, func(t *testing.T, s *testFleet) {
		order := s.boot(4)
		n, voter := s.node(order[3]), s.node(order[0])
		route := Route{Prefix: "/sched", Tier: TierStrong, Changes: 1 << 20}

		revision := voter.Settings().Revision
		plan, err := n.ChangeRoutes(t.Context(), RouteChange{Set: []Route{route}, Dry: true})
		time.Sleep(time.Second) // lets the voter apply any change
		if err != nil || !slices.Contains(plan.Routes, route) {
			t.Errorf("routes of the dry run = %v, %v; want them to include %v", plan.Routes, err, route)
		}
		if got := voter.Settings(); got.Revision != revision {
			t.Errorf("settings after the dry run = %+v, want revision %d", got, revision)
		}

		failOnError(t, setChangeLog(t, n, route))
		polltest.Until(t, "the change log at the voter", 10*time.Millisecond, time.Minute, func() bool {
			return len(voter.Status().ChangeLogs) == 1
		})

		// The preliminary dry run must pass on the voter's own refusal.
		route.Changes = 64
		err = setChangeLog(t, n, route)
		if !errors.Is(err, tiers.ErrBadArguments) || strings.Contains(err.Error(), "strata upgrade") {
			t.Errorf("ChangeRoutes(%v) = %v, want a refusal of the size", route, err)
		}
	})
}
