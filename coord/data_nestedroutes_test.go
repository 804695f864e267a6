package coord_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// nestedRoutes puts NAME/live/state in the strong tier, below the eventual route NAME/live.
func nestedRoutes(names ...string) coordtest.Option {
	return coordtest.Configure(func(_ int, cfg *coord.Config) {
		cfg.InitialRoutes = coord.DefaultRoutes()
		for _, name := range names {
			cfg.InitialRoutes = append(cfg.InitialRoutes,
				coord.Route{Prefix: name + "/live", Tier: coord.TierEventual},
				coord.Route{Prefix: name + "/live/state", Tier: coord.TierStrong})
		}
	})
}

func TestRecipesCreateMissingAncestorsOfNestedRoute(t *testing.T) {
	t.Parallel()
	type write func(ctx context.Context, c strata.Client, prefix string) error
	put := func(suffix string) write {
		return func(ctx context.Context, c strata.Client, prefix string) error {
			_, err := data.Put(ctx, c, prefix+suffix, []byte("500"))
			return err
		}
	}
	writes := map[string]write{
		"/put-prefix":    put(""),
		"/deep/put-leaf": put("/limits/rate"),
		"/config": func(ctx context.Context, c strata.Client, prefix string) error {
			_, err := config.Put(ctx, c, prefix, []byte("500"), "")
			return err
		},
		"/lock": func(ctx context.Context, c strata.Client, prefix string) error {
			_, err := lock.New(c, prefix+"/job").Acquire(ctx)
			return err
		},
	}
	faketime.Test(t, func(t *testing.T) {
		var names []string
		for name := range writes {
			names = append(names, "/member"+name, "/agent"+name)
		}
		c := seeded.NewCluster(t, 1, nestedRoutes(names...))
		clients := map[string]strata.Client{"/member": c.Node(0), "/agent": c.Agent(c.AddAgent())}
		time.Sleep(5 * time.Second)

		for root, client := range clients {
			for name, write := range writes {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				if err := write(ctx, client, root+name+"/live/state"); err != nil {
					t.Errorf("write below %s = %v, want nil", root+name, err)
				}
				cancel()
			}
		}
	})
}

func TestPutFailsIfAncestorOfNestedRouteIsEphemeral(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		n := seeded.NewCluster(t, 1, nestedRoutes("/shop")).Node(0)
		s, err := n.NewSession(t.Context(), 10*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		create := tiers.Op{Kind: tiers.OpCreate, Path: "/shop", Mode: tiers.Ephemeral, ACL: tiers.OpenACL}
		txn := tiers.Txn{Session: s.ID(), Ops: []tiers.Op{create}}
		if _, err := tiers.Do(t.Context(), s.Tier(), txn); err != nil {
			t.Fatal(err)
		}

		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if _, err := n.Put(ctx, "/shop/live/state/limit", nil); !errors.Is(err, tiers.ErrEphemeral) {
			t.Errorf("Put = %v, want %v", err, tiers.ErrEphemeral)
		}
	})
}
