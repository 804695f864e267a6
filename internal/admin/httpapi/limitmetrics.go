package httpapi

import (
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/internal/routelabel"
	"github.com/strata-coord/strata/traffic"
)

var (
	limitedRequests = prometheus.NewDesc("strata_limited_requests_total",
		"Total requests throttled by each rate limit. The label omits a session ID, and shortens a path to its route.",
		[]string{"limit"}, nil)
	limitedSeconds = prometheus.NewDesc("strata_limited_seconds_total",
		"Total time for which each rate limit has delayed requests.", []string{"limit"}, nil)
)

// Describe implements prometheus.Collector.
func (c *Limits) Describe(ch chan<- *prometheus.Desc) {
	ch <- limitedRequests
	ch <- limitedSeconds
}

// Collect implements prometheus.Collector. It sums the limits that have the same label.
func (c *Limits) Collect(ch chan<- prometheus.Metric) {
	var routes []string
	if c.Routes != nil {
		routes = c.Routes()
	}
	requests, seconds := make(map[string]float64), make(map[string]float64)
	for _, x := range c.Gate.Counts(time.Now()) {
		label := limitLabel(x.Limit, routes)
		requests[label] += float64(x.Held)
		seconds[label] += x.HeldFor.Seconds()
	}
	for label, n := range requests {
		ch <- prometheus.MustNewConstMetric(limitedRequests, prometheus.CounterValue, n, label)
		ch <- prometheus.MustNewConstMetric(limitedSeconds, prometheus.CounterValue, seconds[label], label)
	}
}

// limitLabel returns the name of l without the parts that ACLs may hide, such as
// "session=... path=/config/...".
func limitLabel(l traffic.Limit, routes []string) string {
	if l.Session != "" {
		l.Session = "..."
	}
	if route := routelabel.Of(routes, l.Path); l.Path != "" && l.Path != route {
		l.Path = strings.TrimSuffix(route, "/") + "/..."
	}
	return l.Name()
}
