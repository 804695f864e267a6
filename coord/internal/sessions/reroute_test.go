package sessions_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// movingPath is the path that member.routeMoving routes.
const movingPath = "/moving"

// The route may change between any two route lookups of an ephemeral create.
func TestSessionSurvivesRouteChangeDuringEphemeralCreate(t *testing.T) {
	for _, change := range [][2]string{
		{"/locks", "/services"}, {"/services", "/locks"}, {"/locks", "/own"}, {"/own", "/services"},
		{"closed", "/locks"}, {"closed", "/services"},
	} {
		for _, earlier := range []string{"", "/locks/earlier", "/services/earlier"} {
			t.Run(fmt.Sprint(change, earlier), func(t *testing.T) {
				runCluster(t, 1, func(t *testing.T, c *cluster) {
					for lookups := 1; lookups <= 5; lookups++ {
						raceRouteChange(t, c.members[0], change[0], change[1], earlier, lookups)
					}
				})
			})
		}
	}
}

// raceRouteChange creates movingPath in a new session. The path has the tier of from for the given
// number of route lookups, and then the tier of to. If earlier is set, it is created first.
func raceRouteChange(t *testing.T, m *member, from, to, earlier string, lookups int) {
	routes := &router{m: m}
	before, after, left := routes.at(from), routes.at(to), lookups
	if from == "closed" {
		closed := newEventual()
		closed.down = tiers.ErrUnavailable
		before = closed
	}
	m.routeMoving = func() tiers.Tier {
		if left--; left >= 0 {
			return before
		}
		return after
	}
	l, h := m.open(10 * time.Second)
	if earlier != "" {
		m.mustCreate(l.ID, earlier)
	}
	r, err := m.create(l.ID, movingPath).Wait(t.Context())
	if err != nil && !errors.Is(err, tiers.ErrUnavailable) {
		t.Errorf("after %d lookups: got %v, want success or ErrUnavailable", lookups, err)
	}
	for _, result := range r.Results {
		if errors.Is(result.Err, tiers.ErrSessionExpired) {
			t.Errorf("after %d lookups: the operation's result = %v, want no session expiry",
				lookups, result.Err)
		}
	}
	if m.strong.Owns(l.ID) && m.SafeUntil(l.ID).IsZero() {
		t.Errorf("after %d lookups: the session owns a strong znode without a lease", lookups)
	}
	left = 0
	for _, path := range []string{movingPath, from + "/later"} {
		if _, err := m.create(l.ID, path).Wait(t.Context()); err != nil {
			t.Errorf("after %d lookups: later create of %s: %v", lookups, path, err)
		}
	}
	h.expectDisconnect(t, nil)
}
