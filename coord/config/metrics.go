package config

import (
	"fmt"
	"math"
	"time"

	"github.com/strata-coord/strata/internal/recipe/stage"
)

// WithMetric registers an application metric that staged releases can monitor. For example, the
// condition "errors<0.01" rolls a release back if the metric reaches 0.01 on a canary; see
// rollout.How. A metric registered on one value of a [Group] applies to all of its values. If
// several functions have the same name, each of them must meet the condition.
//
//	config.WithMetric[Features]("errors", func() float64 { return failed.Rate() / calls.Rate() })
//
// The function is called about once a second while this host has a staged value, and must not
// block. It returns NaN if no measurement is available. The name may contain letters, digits and
// the characters ._:-
func WithMetric[T any](name string, now func() float64) Option[T] {
	return func(b *Value[T]) { b.metrics = append(b.metrics, metric{name, now}) }
}

type metric struct {
	name string
	now  func() float64
}

// breachDuration is how long a metric must violate its condition before it counts as a failure. It
// tolerates short spikes, such as after a restart.
const breachDuration = 3 * time.Second

// sampleTTL is how long the staged values of a Group share the results of its metric functions.
// Otherwise every value would call the functions of all values.
const sampleTTL = 500 * time.Millisecond

// sample holds the results of all functions that are registered under one name.
type sample struct {
	taken        time.Time
	measurements []measurement // immutable
}

type measurement struct {
	source *metric
	value  float64
}

// measurements returns a recent result of each function that any value has registered under name.
func (p *plans) measurements(name string) []measurement {
	p.mu.Lock()
	if s := p.samples[name]; time.Since(s.taken) < sampleTTL {
		p.mu.Unlock()
		return s.measurements
	}
	var all []measurement
	for u := range p.users {
		if s, ok := u.(*stagedTier); ok {
			for i, m := range s.metrics {
				if m.name == name && m.now != nil {
					all = append(all, measurement{source: &s.metrics[i]})
				}
			}
		}
	}
	p.mu.Unlock()

	// Call the application without the mutex, which the delivery of watch events needs.
	for i := range all {
		all[i].value = all[i].source.now()
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.samples[name] = sample{time.Now(), all}
	return all
}

// breach identifies the violation of a condition by one function. Each is timed separately, so that
// a healthy function cannot hide it, and the short spikes of several functions do not add up.
type breach struct {
	condition stage.Condition
	source    *metric
}

// breachError reports a metric that has violated its condition for breachDuration.
type breachError struct {
	condition stage.Condition
	value     float64
}

func (e *breachError) Error() string {
	return fmt.Sprintf("%s is %.4g: want %v", e.condition.Metric, e.value, e.condition)
}

// measure checks the application's metrics against the conditions of the rollout, such as
// "errors<0.01". It returns the names of the metrics that have a value, or a *breachError if a
// condition has been violated for too long.
func (s *stagedTier) measure() (measured []string, err error) {
	ongoing := make(map[breach]time.Time) // omits the functions of values that have been closed
	for _, c := range s.canary.release.While {
		hasValue := false
		for _, m := range s.plans.measurements(c.Metric) {
			key := breach{c, m.source}
			since, breached := s.canary.breaches[key]
			if math.IsNaN(m.value) {
				if breached { // only a measurement ends a violation
					ongoing[key] = since
				}
				continue
			}

			hasValue = true
			switch {
			case c.Holds(m.value):
			case !breached:
				ongoing[key] = time.Now()
			case time.Since(since) < breachDuration:
				ongoing[key] = since
			default:
				return nil, &breachError{c, m.value}
			}
		}
		if hasValue {
			measured = append(measured, c.Metric)
		}
	}
	s.canary.breaches = ongoing
	return measured, nil
}

// checkMetrics returns an error if a metric has an invalid name.
func checkMetrics(all []metric) error {
	for _, m := range all {
		if err := stage.CheckMetric(m.name); err != nil {
			return fmt.Errorf("WithMetric: %w", err)
		}
	}
	return nil
}
