package rollout_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func (f *fleet) asSuper() tree { return tree{tiers.As(f.tier, tiers.Identity{Scheme: "super"})} }

func (f *fleet) overwrite(path, text string) {
	f.Helper()
	f.must(data.Put(f.Context(), f.asSuper(), path, []byte(text)))
}

func (f *fleet) replaceIn(path, from, to string) {
	f.Helper()
	text, _, err := data.Get(f.Context(), f, path)
	f.must(nil, err)
	f.overwrite(path, strings.Replace(string(text), from, to, 1))
}

// withManualSteps runs test with one host, the release "r" and no controller.
func withManualSteps(t *testing.T, test func(f *fleet)) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := memtier.Full
		c.Tier, c.Linearizable = "readonly", false
		f := &fleet{T: t, tier: memtier.New(memtier.Options{Contract: c, Histories: 10})}
		defer f.tier.Close()
		f.put("/config/a", "max: 1")
		f.put("/config/b", "max: 1")
		f.start(0)
		defer f.hosts[0].a.Close()
		defer f.hosts[0].b.Close()
		f.stageRelease(5*time.Second, "web-0")
		test(f)
	})
}

// runSteps runs n steps and returns the error of the last one.
func (f *fleet) runSteps(s *rollout.Steerer, n int) (err error) {
	for range n {
		err = s.Step(f.Context())
		<-time.After(time.Second)
	}
	return err
}

// The rollout ends despite the malformed state, in most cases by reverting the canary.
func TestControllerSurvivesMalformedState(t *testing.T) {
	const record = tiers.OwnPath + "/rollouts/r"
	remove := func(path string) func(*fleet) {
		return func(f *fleet) {
			f.must(nil, data.Delete(f.Context(), f.asSuper(), path, data.Recursive()))
		}
	}
	for name, c := range map[string]struct {
		corrupt func(f *fleet)
		value   int // on the canary afterwards
	}{
		"plan syntax":    {func(f *fleet) { f.overwrite(stage.PlanPath, "{") }, 1},
		"plan deleted":   {remove(stage.PlanPath), 1},
		"plan paths":     {func(f *fleet) { f.replaceIn(stage.PlanPath, "/config/b", "/x") }, 1},
		"values deleted": {remove(stage.ValuesPath + "/r"), 1},
		"record deleted": {remove(record), 1},
		"record syntax":  {func(f *fleet) { f.overwrite(record, "[") }, 1},
		"record stage":   {func(f *fleet) { f.replaceIn(record, `"stage":0`, `"stage":7`) }, 1},
		"other record":   {func(f *fleet) { f.overwrite(record+"2", "null") }, 2},
		"other entries": {func(f *fleet) {
			f.replaceIn(stage.PlanPath, "[", `[7,null,{"name":".."},{"name":"orphan"},`)
		}, 2},
		"reports": {func(f *fleet) {
			for name, text := range map[string]string{
				"%zz": "", "x": "{", "web-0,live.1": "[", "web-0,live.2": `{"uses":[-1,9]}`,
			} {
				f.overwrite(stage.ReportsPath+"/r/"+name, text)
			}
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			withManualSteps(t, func(f *fleet) {
				s := rollout.NewSteerer(f)
				f.must(nil, f.runSteps(s, 6))
				c.corrupt(f)
				f.must(rollout.List(f.Context(), f))
				f.must(rollout.Hosts(f.Context(), f, "r"))
				f.must(nil, f.runSteps(s, 10))
				if len(f.hostsWith(c.value)) != 1 {
					f.Errorf("the canary does not have the value %d", c.value)
				}
				if r, err := rollout.Get(f.Context(), f, "r"); err == nil && !r.State.Ended() {
					f.Errorf("the release is %s: %s; want it ended", r.State, r.Why)
				}
				f.must(nil, f.begin("next", "max: 3", rollout.How{}, "web-0"))
			})
		})
	}
}

// unwritableTier fails transactions that write /config/a.
type unwritableTier struct{ tiers.Tier }

func (u unwritableTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if slices.ContainsFunc(txn.Ops, func(op tiers.Op) bool { return op.Path == "/config/a" }) {
		return tiers.Completed(tiers.Receipt{}, errors.New("injected fault"))
	}
	return u.Tier.Submit(ctx, txn)
}

func TestPersistentErrorPausesWithReason(t *testing.T) {
	withManualSteps(t, func(f *fleet) {
		f.must(nil, f.runSteps(rollout.NewSteerer(tree{unwritableTier{f.tier}}), 30))
		f.expect(rollout.Paused, "injected fault")
	})
}
