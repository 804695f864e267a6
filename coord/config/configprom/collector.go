// Package configprom tells Prometheus how far the configuration of a program can be trusted.
package configprom

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/coord/config"
)

// New returns a collector for the values of g, by path:
//
//	strata_config_age_seconds   how old the value may be; missing while it has never been read
//	strata_config_problem       1 while Value.Err tells one, else 0
//	strata_config_expired       1 while the value is older than its WithMaxAge allows, else 0
func New(g *config.Group) prometheus.Collector {
	gauge := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("strata_config_"+name, help, []string{"path"}, nil)
	}
	return &collector{
		group: g,
		age: gauge("age_seconds", "Upper bound on the age of the configuration value. "+
			"Absent until the value is first read."),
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
	seen := make(map[string]bool)
	for _, s := range c.group.Status() {
		if seen[s.Path] { // bound twice: Prometheus refuses a metric that comes twice
			continue
		}
		seen[s.Path] = true
		if !s.AsOf.IsZero() {
			tell(c.age, time.Since(s.AsOf).Seconds(), s.Path)
		}
		tell(c.problem, number(s.Err != nil), s.Path)
		tell(c.expired, number(s.Expired), s.Path)
	}
}

func number(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}
