// Package trafficprom has what clients ask as metrics for Prometheus. The number of series is
// bounded, however many clients and paths there are.
package trafficprom

import (
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/traffic/advice"
	"github.com/strata-coord/strata/traffic/book"
)

const (
	// busiest is how many paths and tags have a series.
	busiest = 10
	// span is the time whose requests these series tell of.
	span = time.Minute
	// longest bounds the value of a label, in bytes.
	longest = 200
	// mostHabits is more than there are.
	mostHabits = 1000
)

// collector has no state.
type collector struct {
	all    *book.Recorder
	habits *advice.Live

	took, errors, in, out, paths, tags, advice *prometheus.Desc
}

// New returns the metrics of what a Recorder and a Live are told.
func New(all *book.Recorder, habits *advice.Live) prometheus.Collector {
	desc := func(name, help, label string) *prometheus.Desc {
		return prometheus.NewDesc("strata_"+name, help, []string{label}, nil)
	}
	return &collector{
		all: all, habits: habits,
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
			"Request rate over the last minute for each of the 10 busiest subtrees.", "path"),
		tags: desc("traffic_tag_requests_per_second",
			"Request rate over the last minute for each of the 10 busiest client tags.", "tag"),
		advice: desc("traffic_habits", "Number of inefficient access patterns detected, by "+
			"kind. Run \"strata top\" for the clients and advice.", "habit"),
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
	r := c.all.Report(span, busiest)
	length := max(span.Seconds(), r.Seconds()) // it may be some seconds longer
	gauges(ch, c.paths, r.Paths, length)
	gauges(ch, c.tags, r.Tags, length)
	found := make(map[advice.Habit]int)
	for _, f := range c.habits.Findings(span, mostHabits) {
		found[f.Habit]++
	}
	for habit, n := range found {
		ch <- prometheus.MustNewConstMetric(c.advice, prometheus.GaugeValue, float64(n),
			string(habit))
	}
}

// gauges tells of rows by their names, whose requests came within so many seconds.
func gauges(ch chan<- prometheus.Metric, desc *prometheus.Desc, rows []book.Row, seconds float64) {
	rates := make(map[string]float64) // two names may look the same
	for i := range rows {
		name := rows[i].Name
		name = strings.ToValidUTF8(name[:min(len(name), longest)], "?")
		rates[name] += float64(rows[i].Requests) / seconds
	}
	for name, rate := range rates {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, rate, name)
	}
}
