package server

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// startHook is a FileSync that calls a function while the server attaches to its node.
type startHook struct {
	noFileSync
	run func()
}

func (h startHook) Start(discovery.Reader) { h.run() }

func TestRouteAddedDuringStartIsServedWithoutQuorum(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 2, coordtest.Configure(func(_ int, cfg *coord.Config) {
			cfg.InitialRoutes = []coord.Route{{Prefix: "/", Tier: coord.TierStrong}}
		}))
		node, addr := c.Node(0), c.Host(0)+simulatedClientPort
		change := coord.RouteChange{Set: []coord.Route{{Prefix: "/config", Tier: coord.TierReadonly}}}
		s, err := Listen(Config{FileSync: startHook{run: func() {
			polltest.UntilNoError(t, "the route change", time.Second, 10*time.Second, func() error {
				_, err := node.ChangeRoutes(t.Context(), change)
				return err
			})
		}}})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		if s.zkListener, err = c.Network(0).Listen(addr); err != nil {
			t.Fatal(err)
		}
		if err := s.adopt(node); err != nil {
			t.Fatal(err)
		}

		c.Crash(1)
		polltest.Until(t, "read-only mode", time.Second, 20*time.Second, node.ReadOnly)
		polltest.UntilNoError(t, "a new session", time.Second, 20*time.Second, func() error {
			conn, err := zkclient.Dial(t.Context(), c.Network(0).Dial, addr,
				zkclient.Session{Timeout: 10 * time.Second})
			if err == nil {
				conn.Close()
			}
			return err
		})
	})
}
