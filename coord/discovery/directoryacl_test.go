package discovery_test

import (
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
