// Package configprom exports Prometheus metrics on the freshness of an application's dynamic
// configuration.
//
//	prometheus.MustRegister(configprom.New(group))
package configprom

import (
	"cmp"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/coord/config"
)

// New returns a collector that exports these gauges for each value in g, labeled by path:
//
//	strata_config_age_seconds   upper bound on the value's age; absent until it is first read
//	strata_config_problem       1 if Value.Err returns an error, otherwise 0
//	strata_config_expired       1 if the value is older than WithMaxAge allows, otherwise 0
func New(g *config.Group) prometheus.Collector {
	gauge := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("strata_config_"+name, help, []string{"path"}, nil)
	}
	return &collector{
		group: g,
		age:   gauge("age_seconds", "Upper bound on the age of the configuration value. Absent until the value is first read."),
		problem: gauge("problem",
			"1 if an error may have left the configuration value out of date, otherwise 0."),
		expired: gauge("expired",
			"1 if the configuration value is older than its WithMaxAge limit, otherwise 0."),
	}
}

type collector struct {
	group                 *config.Group
	age, problem, expired *prometheus.Desc
}

func (c *collector) Describe(to chan<- *prometheus.Desc) {
	to <- c.age
	to <- c.problem
	to <- c.expired
}

func (c *collector) Collect(to chan<- prometheus.Metric) {
	tell := func(d *prometheus.Desc, x float64, path string) {
		to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, x, path)
	}
	for _, s := range worstByPath(c.group.Status()) {
		if !s.AsOf.IsZero() {
			tell(c.age, time.Since(s.AsOf).Seconds(), s.Path)
		}
		tell(c.problem, number(s.Err != nil), s.Path)
		tell(c.expired, number(s.Expired), s.Path)
	}
}

// worstByPath merges the statuses of a path that is bound several times, because Prometheus rejects
// duplicate series.
func worstByPath(all []config.Status) map[string]config.Status {
	worst := make(map[string]config.Status, len(all))
	for _, s := range all {
		if other, ok := worst[s.Path]; ok {
			s.Err = cmp.Or(s.Err, other.Err)
			s.Expired = s.Expired || other.Expired
			if other.AsOf.Before(s.AsOf) {
				s.AsOf = other.AsOf
			}
		}
		worst[s.Path] = s
	}
	return worst
}

func number(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}
