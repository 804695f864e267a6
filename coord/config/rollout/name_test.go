package rollout_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/tiers"
)

var unstartedStage = rollout.How{Stages: []rollout.Stage{{Hosts: []string{"absent"}}}}

func releaseOfPath(name, path string) release.Release {
	return release.Release{Name: name, Changes: []release.Change{{Path: path, Value: []byte("max: 2")}}}
}

func (f *fleet) prepareUnstaged(name, path string) *release.Plan {
	f.Helper()
	p, err := release.Prepare(f.Context(), f, releaseOfPath(name, path))
	if err != nil {
		f.Fatal(err)
	}
	return p
}

func TestPreparedReleaseCannotTakeNameOfRollout(t *testing.T) {
	onFleet(t, 0, func(f *fleet) {
		p := f.prepareUnstaged("sale", "/config/b")
		if _, err := rollout.Begin(f.Context(), f, releaseOfPath("sale", "/config/a"), unstartedStage); err != nil {
			f.Fatal(err)
		}
		if _, err := p.Apply(f.Context()); !errors.Is(err, release.ErrNameTaken) {
			f.Errorf("Apply during the rollout = %v, want ErrNameTaken", err)
		}

		if _, err := rollout.Withdraw(f.Context(), f, "sale", "ann", ""); err != nil {
			f.Fatal(err)
		}
		if _, err := p.Apply(f.Context()); !errors.Is(err, release.ErrNameTaken) {
			f.Errorf("Apply after the rollback = %v, want ErrNameTaken", err)
		}
	})
}

// overtakenTree calls a function before it submits the transaction that starts the rollout "sale".
type overtakenTree struct {
	tiers.Tier
	before func()
}

func (o overtakenTree) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if slices.ContainsFunc(txn.Ops, func(op tiers.Op) bool { return op.Path == tiers.OwnPath+"/rollouts/sale" }) {
		o.before()
	}
	return o.Tier.Submit(ctx, txn)
}

type tierProvider struct{ tier tiers.Tier }

func (p tierProvider) Tier() tiers.Tier { return p.tier }

func TestRolloutCannotTakeNameOfConcurrentRelease(t *testing.T) {
	for name, caller := range map[string][]tiers.Identity{"anonymous": nil, "super": {{Scheme: "super"}}} {
		t.Run(name, func(t *testing.T) {
			onFleet(t, 0, func(f *fleet) {
				p := f.prepareUnstaged("sale", "/config/b")
				tree := tierProvider{overtakenTree{f.tier, sync.OnceFunc(func() {
					if _, err := p.Apply(f.Context()); err != nil {
						f.Error(err)
					}
				})}}
				r := releaseOfPath("sale", "/config/a")
				r.As = caller
				if _, err := rollout.Begin(f.Context(), tree, r, unstartedStage); !errors.Is(err, release.ErrNameTaken) {
					f.Errorf("Begin = %v, want ErrNameTaken", err)
				}
			})
		})
	}
}

func TestUndoAvoidsNameOfRollout(t *testing.T) {
	onFleet(t, 0, func(f *fleet) {
		if _, err := f.prepareUnstaged("sale", "/config/b").Apply(f.Context()); err != nil {
			f.Fatal(err)
		}
		if _, err := rollout.Begin(f.Context(), f, releaseOfPath("sale-undone", "/config/a"), unstartedStage); err != nil {
			f.Fatal(err)
		}
		p, err := release.Undo(f.Context(), f, "sale")
		if err == nil {
			_, err = p.Apply(f.Context())
		}
		if err != nil {
			f.Errorf("rollback = %v, want nil", err)
		}
	})
}

func TestFindNeedsName(t *testing.T) {
	onFleet(t, 0, func(f *fleet) {
		if _, err := rollout.Find(f.Context(), f, releaseOfPath("", "/config/a"), unstartedStage); !errors.Is(err, tiers.ErrBadArguments) {
			f.Errorf("Find = %v, want ErrBadArguments", err)
		}
	})
}
