package rollout_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/tiers"
)

// pausedReader is a canary's view of the tree, in which newValue can be made unreadable.
type pausedReader struct {
	tiers.Tier
	paused atomic.Bool
}

func (p *pausedReader) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.Path == newValue && p.paused.Load() {
		return tiers.View{}, tiers.ErrUnavailable
	}
	return p.Tier.Read(ctx, q)
}

type tierNode struct{ tier tiers.Tier }

func (n tierNode) Tier() tiers.Tier { return n.tier }

func TestCanaryOfNewValueFollowsRollbackButNotDeletion(t *testing.T) {
	promote := func(f *fleet) {
		f.wantState(f.until("r", ended), rollout.Released, "")
	}
	rollBack := func(f *fleet) {
		promote(f)
		p, err := release.Undo(f.Context(), f, "r")
		f.must(nil, err)
		f.must(p.Apply(f.Context()))
	}
	remove := func(f *fleet) {
		promote(f)
		f.must(tiers.Do(f.Context(), f.tier,
			tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpDelete, Path: newValue, Version: tiers.AnyVersion}}}))
	}
	withdraw := func(f *fleet) { f.must(rollout.Withdraw(f.Context(), f, "r", "", "")) }
	for name, c := range map[string]struct {
		end     func(*fleet)
		misses  bool // the canary cannot read the znode until it is deleted
		want    int
		wantErr error
	}{
		"withdrawal":                        {withdraw, false, 0, nil},
		"rollback":                          {rollBack, false, 0, nil},
		"rollback after a missed promotion": {rollBack, true, 0, nil},
		"deletion":                          {remove, false, 7, tiers.ErrNoNode},
		"deletion after a missed promotion": {remove, true, 7, tiers.ErrNoNode},
	} {
		t.Run(name, func(t *testing.T) {
			onFleet(t, 0, func(f *fleet) {
				tier := &pausedReader{Tier: f.tier}
				v, err := config.Bind[limits](f.Context(),
					config.On(tierNode{tier}, config.Host{Name: "web-0"}), newValue, config.YAML)
				f.must(nil, err)
				defer v.Close()
				f.must(nil, f.stageNewValue(deployer))
				f.until("r", func(*rollout.Record) bool { return v.Load().Max == 7 })
				<-time.After(2 * time.Second)
				tier.paused.Store(c.misses)
				c.end(f)
				tier.paused.Store(false)
				<-time.After(3 * time.Second)
				if got, err := v.Load().Max, v.Err(); got != c.want || !errors.Is(err, c.wantErr) {
					f.Errorf("Load, Err = %d, %v, want %d, %v", got, err, c.want, c.wantErr)
				}
			})
		})
	}
}
