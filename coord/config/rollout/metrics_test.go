package rollout_test

import (
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
)

// errorRates returns a metric that cycles through the given values, one for each call.
func errorRates(values ...float64) config.Option[limits] {
	var calls atomic.Int64
	return config.WithMetric[limits]("errors", func() float64 { return values[int(calls.Add(1))%len(values)] })
}

func (f *fleet) bindIn(g *config.Group, path string, opts ...config.Option[limits]) *config.Value[limits] {
	v, err := config.Bind(f.Context(), g, path, config.YAML, opts...)
	f.must(nil, err)
	f.Cleanup(v.Close)
	return v
}

// beginWithCondition starts a rollout that monitors the errors of the returned group.
func (f *fleet) beginWithCondition() *config.Group {
	f.must(rollout.Begin(f.Context(), f,
		release.Release{Name: "r", Changes: []release.Change{{Path: "/config/a", Value: []byte("max: 2")}}},
		rollout.How{Stages: []rollout.Stage{{Percent: 50}}, For: 10 * time.Second, While: []string{"errors<0.01"}}))
	return config.NewGroup(config.On(f, config.Host{Name: "canary"}))
}

func TestRolloutEvaluatesEveryFunctionOfMetric(t *testing.T) {
	type options = []config.Option[limits]
	none := math.NaN()
	for name, c := range map[string]struct {
		staged, other options
		want          rollout.State
	}{
		"staged value fails":    {options{errorRates(1)}, options{errorRates(0)}, rollout.Back},
		"other value fails":     {options{errorRates(0)}, options{errorRates(1)}, rollout.Back},
		"second function fails": {options{errorRates(0), errorRates(1)}, nil, rollout.Back},
		"failure with gaps":     {options{errorRates(1, none)}, options{errorRates(0)}, rollout.Back},
		"one is idle":           {options{errorRates(none)}, options{errorRates(0)}, rollout.Released},
		"all are idle":          {options{errorRates(none)}, options{errorRates(none)}, rollout.Paused},
		"alternating spikes":    {options{errorRates(0, 1)}, options{errorRates(1, 0)}, rollout.Paused},
		"nil function":          {options{errorRates(0)}, options{config.WithMetric[limits]("errors", nil)}, rollout.Released},
		"unrelated metric": {options{errorRates(0)},
			options{config.WithMetric[limits]("load", func() float64 { return 1 })}, rollout.Released},
	} {
		t.Run(name, func(t *testing.T) {
			onFleet(t, 0, func(f *fleet) {
				g := f.beginWithCondition()
				f.bindIn(g, "/config/a", c.staged...)
				f.bindIn(g, "/config/other", c.other...)
				f.expect(c.want, "")
			})
		})
	}
}

func TestStagedValuesShareCallsOfMetric(t *testing.T) {
	onFleet(t, 0, func(f *fleet) {
		const values, seconds, maxCallsPerSecond = 20, 5, 4
		var calls atomic.Int64
		g := f.beginWithCondition()
		for range values {
			f.bindIn(g, "/config/a", config.WithMetric[limits]("errors", func() float64 {
				calls.Add(1)
				return 0
			}))
		}
		f.until("r", at(0))
		<-time.After(time.Second)
		calls.Store(0)
		<-time.After(seconds * time.Second)
		if got := calls.Load() / values; got == 0 || got > seconds*maxCallsPerSecond {
			f.Errorf("each function was called %d times in %d s, want 1 to %d", got, seconds, seconds*maxCallsPerSecond)
		}
	})
}
