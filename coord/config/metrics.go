package config

import (
	"fmt"
	"math"
	"time"

	"github.com/strata-coord/strata/coord/internal/stage"
)

// WithMetric names a metric of the program, so that a staged release can depend on it: with
// "errors<0.01" the release goes back when errors is 0.01 or more on a host that has it. See
// rollout.How. A metric of one value of a [Group] counts for all of them.
//
//	config.WithMetric[Features]("errors", func() float64 { return failed.Rate() / calls.Rate() })
//
// It is asked about once a second while this host has such a value, and must return at once. NaN
// says that there is nothing to tell now. A name has letters, digits and ._:-
func WithMetric[T any](name string, now func() float64) Option[T] {
	return func(b *Value[T]) { b.metrics = append(b.metrics, metric{name, now}) }
}

type metric struct {
	name string
	now  func() float64
}

// wrongFor is how long a metric must be beyond its limit: a restart may make a peak.
const wrongFor = 3 * time.Second

// metric returns what one of the values has under that name; nil: none has it.
func (p *plans) metric(name string) func() float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	for u := range p.users {
		if s, ok := u.(*trial); ok {
			for _, m := range s.metrics {
				if m.name == name {
					return m.now
				}
			}
		}
	}
	return nil
}

// breachError reports a metric that has violated its condition for wrongFor.
type breachError struct {
	condition stage.Condition
	value     float64
}

func (e *breachError) Error() string {
	return fmt.Sprintf("%s is %.4g: want %v", e.condition.Metric, e.value, e.condition)
}

// measure evaluates the conditions of the staged release. It returns the metrics that have a
// value, or a *breachError.
func (s *trial) measure() (measured []string, err error) {
	breaches := s.reports.breaches
	for _, c := range s.release.While {
		value := math.NaN()
		if now := s.plans.metric(c.Metric); now != nil {
			value = now()
		}
		if math.IsNaN(value) {
			continue
		}
		measured = append(measured, c.Metric)
		switch since := breaches[c]; {
		case c.Holds(value):
			delete(breaches, c)
		case since.IsZero():
			breaches[c] = time.Now()
		case time.Since(since) >= wrongFor:
			return nil, &breachError{c, value}
		}
	}
	return measured, nil
}

// checkMetrics returns an error if a name can't be one.
func checkMetrics(all []metric) error {
	for _, m := range all {
		if err := stage.CheckMetric(m.name); err != nil {
			return fmt.Errorf("WithMetric: %w", err)
		}
	}
	return nil
}
