// Package trafficmetrics implements the Prometheus collector of packages trafficprom and server.
package trafficmetrics

import (
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/internal/traffic/advice"
	"github.com/strata-coord/strata/internal/traffic/book"
)

const (
	// maxSeries is the number of busiest tags that get their own series.
	maxSeries = 10
	// window is the period over which the route and tag request rates are computed.
	window = time.Minute
	// maxLabelLength is the maximum length of a label value, in bytes.
	maxLabelLength = 200
	// maxFindings limits the inefficient access patterns that a scrape counts. It is high enough to
	// include all of them in practice.
	maxFindings = 1000
)

// collector computes request metrics and counts inefficient access patterns at each scrape.
type collector struct {
	all    *book.Recorder
	habits *advice.Live
	routes func() []string

	took, errors, in, out, paths, tags, advice *prometheus.Desc
}

// New returns a Prometheus collector that exports the Recorder's request statistics, and the
// inefficient access patterns that the advice.Live detects. routes returns the prefixes of the
// routes. No other path may become a label, because ACLs may hide it.
func New(all *book.Recorder, habits *advice.Live, routes func() []string) prometheus.Collector {
	desc := func(name, help, label string) *prometheus.Desc {
		return prometheus.NewDesc("strata_"+name, help, []string{label}, nil)
	}
	return &collector{
		all: all, habits: habits, routes: routes,
		took: desc("request_duration_seconds",
			"Server-side latency of client requests, by operation.",
			"op"),
		errors: desc("request_errors_total",
			"Total client requests that returned an error, by operation.",
			"op"),
		in: desc("request_bytes_total", "Total size of client requests, by operation.", "op"),
		out: desc("response_bytes_total", "Total size of responses to clients, by operation.",
			"op"),
		paths: desc("traffic_path_requests_per_second",
			"Request rate over the last minute for each route, by its prefix. Run \"strata top\" for the paths.", "path"),
		tags: desc("traffic_tag_requests_per_second",
			"Request rate over the last minute for each of the 10 busiest client tags.", "tag"),
		advice: desc("traffic_habits", "Number of inefficient access patterns detected, by kind. Run \"strata top\" for the clients and advice.", "habit"),
	}
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.took, c.errors, c.in, c.out, c.paths, c.tags, c.advice} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(ch chan<- prometheus.Metric) {
	for op, t := range c.all.Totals() {
		within := make(map[float64]uint64)
		for i, bound := range book.Bounds() {
			within[bound.Seconds()] = uint64(t.Within[i])
		}
		ch <- prometheus.MustNewConstHistogram(c.took, uint64(t.Answered), t.Took.Seconds(), within,
			op)
		for _, x := range []struct {
			desc *prometheus.Desc
			n    int64
		}{{c.errors, t.Errors}, {c.in, t.BytesIn}, {c.out, t.BytesOut}} {
			ch <- prometheus.MustNewConstMetric(x.desc, prometheus.CounterValue, float64(x.n), op)
		}
	}

	// The statistics may cover a few seconds more than window.
	byRoute, seconds := c.all.RequestsByRoute(window, c.routes())
	var routes []book.Row
	for prefix, n := range byRoute {
		routes = append(routes, book.Row{Name: prefix, Requests: n})
	}
	collectRates(ch, c.paths, routes, max(window.Seconds(), seconds))
	r := c.all.Report(window, maxSeries)
	collectRates(ch, c.tags, r.Tags, max(window.Seconds(), r.Seconds()))

	found := make(map[advice.Habit]int)
	for _, f := range c.habits.Findings(window, maxFindings) {
		found[f.Habit]++
	}
	for habit, n := range found {
		ch <- prometheus.MustNewConstMetric(c.advice, prometheus.GaugeValue, float64(n),
			string(habit))
	}
}

// collectRates exports the request rate of each row, labeled with the row's name. seconds is the
// period that the rows cover.
func collectRates(
	ch chan<- prometheus.Metric, desc *prometheus.Desc, rows []book.Row, seconds float64,
) {
	rates := make(map[string]float64) // sums rows whose names are equal after truncation
	for i := range rows {
		name := rows[i].Name
		name = strings.ToValidUTF8(name[:min(len(name), maxLabelLength)], "?")
		rates[name] += float64(rows[i].Requests) / seconds
	}
	for name, rate := range rates {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, rate, name)
	}
}
