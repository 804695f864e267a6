package discovery_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

type tierReader struct{ tier tiers.Tier }

func (r tierReader) Tier() tiers.Tier { return r.tier }

func TestDirectoryFollowsACLChanges(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tier := memtier.New(memtier.Options{})
		defer tier.Close()
		d := discovery.NewDirectory(tierReader{tier}, "/apps", 1)
		defer d.Close()
		for _, step := range []struct {
			kind  tiers.OpKind
			path  string
			perms tiers.Perm
			want  error
		}{
			{tiers.OpCreate, "/apps", tiers.PermAll, nil},
			{tiers.OpCreate, "/apps/api", tiers.PermAll, nil},
			{tiers.OpSetACL, "/apps/api", tiers.PermAdmin, tiers.ErrNoAuth},
			{tiers.OpSetACL, "/apps/api", tiers.PermAll, nil},
		} {
			op := tiers.Op{Kind: step.kind, Path: step.path, Version: tiers.AnyVersion,
				ACL: []tiers.ACL{{Perms: step.perms, Who: tiers.Anyone}}}
			if _, err := tiers.Do(t.Context(), tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(7 * time.Second)
			if _, _, err := d.Use(t.Context(), "api"); !errors.Is(err, step.want) {
				t.Errorf("after %+v: Use() = %v, want %v", step, err, step.want)
			}
		}
	})
}

// denyingTier refuses all reads, and records the context of the latest.
type denyingTier struct {
	tiers.Tier
	readCtx context.Context
}

func (d *denyingTier) Read(ctx context.Context, _ tiers.Query) (tiers.View, error) {
	d.readCtx = ctx
	return tiers.View{}, tiers.ErrNoAuth
}

// A context that is not canceled stays in memory for as long as the Directory.
func TestDirectoryReleasesContextOfDeniedRead(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		tier := &denyingTier{Tier: c.Sessions.Tier()}
		d := discovery.NewDirectory(tierReader{tier}, "/services", 1)
		defer d.Close()
		if _, _, err := d.Use(t.Context(), "api"); !errors.Is(err, tiers.ErrNoAuth) {
			t.Fatalf("Use() = %v, want ErrNoAuth", err)
		}
		if tier.readCtx.Err() == nil {
			t.Error("the read's context is still active after Use has failed, want it canceled")
		}
	})
}
