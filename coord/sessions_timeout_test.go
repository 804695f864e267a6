package coord_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

func TestConfiguredSessionTimeoutMustBeWithinClusterBounds(t *testing.T) {
	t.Parallel()
	const timeout = 70 * time.Second // above the default maximum
	for _, role := range []coord.Role{coord.Voter, coord.Auto} {
		faketime.Test(t, func(t *testing.T) {
			c := seeded.NewCluster(t, 1, coordtest.Configure(func(_ int, cfg *coord.Config) {
				cfg.Role, cfg.SessionTimeout, cfg.MaxSessionTimeout = role, timeout, 90*time.Second
			}))
			if s, err := c.Node(0).Session(t.Context()); err != nil || s.Timeout() != timeout {
				t.Errorf("%s: session timeout is not %v: %v", role, timeout, err)
			}
			a := c.Agent(c.AddAgent(func(cfg *agent.Config) { cfg.SessionTimeout = timeout }))
			if s, err := a.Session(t.Context()); err != nil || s.Timeout() != timeout {
				t.Errorf("agent: session timeout is not %v: %v", timeout, err)
			}
			if _, err := c.Node(0).Upgrade(t.Context()); err != nil {
				t.Fatal(err)
			}
			<-time.After(5 * time.Second) // the leader commits the bounds
			network := c.Network(0).(*clustertest.Machine).Net.Host("10.9.0.1")
			for _, x := range []struct {
				role    coord.Role
				timeout time.Duration
				want    string
			}{
				{coord.Voter, -1, "negative"},
				{coord.Voter, time.Second, "below the cluster's minimum of 4s"},
				{coord.Replica, time.Hour, "above the cluster's maximum of 1m30s"},
				{coord.Auto, time.Second, "below the cluster's minimum of 4s"},
				{coord.Agent, time.Hour, "above the cluster's maximum of 1m30s"},
			} {
				n, err := coord.Open(t.Context(), coord.Config{
					Name: "x", Role: x.role, SessionTimeout: x.timeout, Dir: t.TempDir(),
					Bind: "10.9.0.1:7400", Join: []string{c.Host(0) + ":7400"}, Network: network,
				})
				if err == nil {
					if x.role == coord.Agent { // it learns the bounds only from a session
						_, err = n.Session(t.Context())
					}
					n.Close()
				}
				if !errors.Is(err, tiers.ErrBadArguments) ||
					!strings.Contains(err.Error(), x.want) {
					t.Errorf("Open with %+v = %v, want ErrBadArguments with that message", x, err)
				}
			}
		})
	}
}
