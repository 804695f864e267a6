package release_test

import (
	"context"
	"errors"
	"testing"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// racingTier creates the next of its paths just before each transaction of a release.
type racingTier struct {
	tiers.Tier
	paths []string
}

func (r *racingTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if txn.Note != "" && len(r.paths) > 0 {
		if _, err := data.Put(ctx, tree{r.Tier}, r.paths[0], nil); err != nil {
			return tiers.Completed(tiers.Receipt{}, err)
		}
		r.paths = r.paths[1:]
	}
	return r.Tier.Submit(ctx, txn)
}

func TestApplyToleratesConcurrentCreationOfParents(t *testing.T) {
	t.Parallel()
	const path = "/config/shop/limit"
	apply := func(also []tiers.Op, created ...string) error {
		m := memtier.New(memtier.Options{Histories: 10})
		defer m.Close()
		p, err := release.Prepare(t.Context(), tree{&racingTier{m, created}},
			release.Release{Name: "r", Changes: []release.Change{{Path: path, Value: []byte("1")}}})
		if err != nil {
			t.Fatal(err)
		}
		p.Also = also
		_, err = p.Apply(t.Context())
		if got, _, _ := data.Get(t.Context(), tree{m}, path); (string(got) == "1") != (err == nil) {
			t.Errorf("Apply = %v, with the value %q; want the value 1 exactly after a success", err, got)
		}
		return err
	}

	if err := apply(nil, "/config", "/config/shop"); err != nil {
		t.Errorf("Apply after the creation of its parents = %v, want nil", err)
	}
	if err := apply(nil, path); !errors.As(err, new(*release.ChangedError)) {
		t.Errorf("Apply after the creation of its value = %v, want a ChangedError", err)
	}
	setACL := tiers.Op{Kind: tiers.OpSetACL, Path: "/config", ACL: tiers.OpenACL, Version: tiers.AnyVersion}
	if err := apply([]tiers.Op{setACL}, "/config"); !errors.Is(err, tiers.ErrNodeExists) {
		t.Errorf("Apply that would replace the ACL of another client's znode = %v, want ErrNodeExists", err)
	}
}
