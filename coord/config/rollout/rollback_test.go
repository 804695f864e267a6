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
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/tiers"
)

// pausedReader is a canary's view of the tree, in which one path and the plan can be made
// unreadable.
type pausedReader struct {
	tiers.Tier
	path   string
	paused atomic.Bool
}

func (p *pausedReader) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if (q.Path == p.path || q.Path == stage.PlanPath) && p.paused.Load() {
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
				tier := &pausedReader{Tier: f.tier, path: newValue}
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

func TestCanaryReturnsToValueFromBeforeStage(t *testing.T) {
	const (
		path, invalid           = "/config/a", "max: ["
		byDefault, stable, next = 4, 1, 7
	)
	withdraw := func(f *fleet) { f.must(rollout.Withdraw(f.Context(), f, "r", "", "")) }
	promote := func(f *fleet) { f.wantState(f.until("r", ended), rollout.Released, "") }
	remove := func(f *fleet) { f.must(nil, data.Delete(f.Context(), f, path)) }
	store := func(text string) func(*fleet) { return func(f *fleet) { f.put(path, text) } }
	begin := func(f *fleet, name, text, host string) {
		f.must(rollout.Begin(f.Context(), f,
			release.Release{Name: name, Changes: []release.Change{{Path: path, Value: []byte(text)}}},
			rollout.How{For: 8 * time.Second, Stages: []rollout.Stage{{Hosts: []string{host}}}}))
	}
	beginOther := func(f *fleet) { begin(f, "other", "max: 9", "web-1") }
	leavePlan := func(*fleet) { <-time.After(11 * time.Minute) } // longer than an ended release stays
	type steps = []func(*fleet)
	for name, c := range map[string]struct {
		beforeBind, beforeStage steps
		end                     steps // the canary cannot read the znode during these steps
		want                    int
		wantErr                 bool
	}{
		"empty":                   {steps{store("")}, nil, steps{withdraw}, byDefault, true},
		"invalid":                 {nil, steps{store(invalid)}, steps{withdraw}, stable, true},
		"deleted":                 {nil, steps{remove}, steps{withdraw}, stable, true},
		"overwritten in stage":    {nil, nil, steps{store(invalid)}, stable, true},
		"corrected in stage":      {nil, steps{store(invalid)}, steps{store("max: 2")}, 2, false},
		"deleted in stage":        {nil, nil, steps{remove}, stable, true},
		"promoted":                {steps{store("")}, nil, steps{promote}, next, false},
		"invalid after promotion": {nil, nil, steps{promote, store(invalid)}, next, true},
		"promotion left the plan": {steps{store("")}, nil, steps{promote, leavePlan}, next, false},
		"rollback left the plan":  {nil, steps{store(invalid)}, steps{withdraw, leavePlan}, stable, true},
		"later release":           {nil, nil, steps{promote, store(invalid), beginOther}, next, true},
	} {
		t.Run(name, func(t *testing.T) {
			onFleet(t, 0, func(f *fleet) {
				run := func(all steps) {
					for _, step := range all {
						step(f)
					}
					<-time.After(3 * time.Second)
				}
				run(c.beforeBind)
				tier := &pausedReader{Tier: f.tier, path: path}
				v, err := config.Bind(f.Context(), config.On(tierNode{tier}, config.Host{Name: "web-0"}),
					path, config.YAML, config.WithDefault(limits{byDefault}))
				f.must(nil, err)
				defer v.Close()
				run(c.beforeStage)

				begin(f, "r", "max: 7", "web-0")
				f.until("r", func(*rollout.Record) bool { return v.Load().Max == next })
				<-time.After(2 * time.Second)
				v.OnChange(func(l limits) {
					if l.Max != c.want {
						f.Errorf("OnChange received %d, want only %d", l.Max, c.want)
					}
				})

				tier.paused.Store(true)
				for _, step := range c.end {
					step(f)
				}
				tier.paused.Store(false)
				<-time.After(5 * time.Second)
				if got := v.Load().Max; got != c.want {
					f.Errorf("Load = %d, want %d", got, c.want)
				}
				if err := v.Err(); (err != nil) != c.wantErr {
					f.Errorf("Err = %v, want an error: %v", err, c.wantErr)
				}
			})
		})
	}
}

// A canary's own write is the latest stable value, even if another client makes the znode invalid
// before the rollback.
func TestCanaryReturnsToItsOwnWrite(t *testing.T) {
	onFleet(t, 1, func(f *fleet) {
		v := f.hosts[0].a
		f.must(nil, f.begin("r", "max: 7", rollout.How{For: time.Minute}, "web-0"))
		f.until("r", func(*rollout.Record) bool { return v.Load().Max == 7 })
		f.must(nil, v.Set(f.Context(), limits{2}))
		f.put("/config/a", "max: [")
		f.wantState(f.until("r", ended), rollout.Back, "")
		<-time.After(3 * time.Second)
		if got := v.Load().Max; got != 2 {
			f.Errorf("Load = %d, want the written value 2", got)
		}
	})
}
