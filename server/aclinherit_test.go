package server_test

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

func TestACLInheritanceAppliesAfterRestartWithoutQuorum(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 3,
			coordtest.Configure(func(_ int, cfg *coord.Config) { cfg.InitialACLInherit = true }))
		web := tiers.Identity{Scheme: "x509", ID: "CN=web"}
		create := func(path string, acl []tiers.ACL) {
			polltest.UntilNoError(t, "create "+path, time.Second, time.Minute, func() error {
				_, err := tiers.Do(t.Context(), tiers.As(c.Node(0).Tier(), web),
					tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpCreate, Path: path, ACL: acl}}})
				return err
			})
		}
		create("/services/web", []tiers.ACL{{Perms: tiers.PermAll, Who: web}})
		<-time.After(5 * time.Second) // the member saves its state
		for i := range 3 {
			c.Crash(i)
		}
		c.Restart(0)
		create("/services/web/a", tiers.OpenACL)
		_, err := c.Node(0).Tier().Read(t.Context(), tiers.Query{Path: "/services/web/a"})
		if !errors.Is(err, tiers.ErrNoAuth) {
			t.Errorf("anonymous read of the new znode: %v, want ErrNoAuth", err)
		}
	})
}
