package report

import (
	"fmt"
	"math"
	"strings"
)

// lowerIsBetter reports whether smaller values of a metric are better.
func lowerIsBetter(metric string) bool { return metric != "rate" && metric != "kept" }

// FormatMetric formats a value with the unit of its metric.
func FormatMetric(metric string, v float64) string {
	switch metric {
	case "rate":
		return FormatNumber(v) + "/s"
	case "cpu":
		return FormatNumber(v) + " µs"
	case "ns":
		return FormatNumber(v) + " ns"
	case "idle", "kept":
		return FormatNumber(v*100) + "%"
	case "live":
		if v >= 1<<20 {
			return FormatNumber(v/(1<<20)) + " MiB"
		}
		if v >= 1<<10 {
			return FormatNumber(v/(1<<10)) + " KiB"
		}
		return FormatNumber(math.Round(v)) + " B"
	}
	switch { // all other metrics are durations in seconds
	case v >= 1:
		return FormatNumber(v) + " s"
	case v >= 1e-3:
		return FormatNumber(v*1e3) + " ms"
	}
	return FormatNumber(v*1e6) + " µs"
}

// FormatNumber prints up to two decimals, fewer for larger numbers, and separates thousands.
func FormatNumber(v float64) string {
	switch {
	case v >= 100 || v == math.Trunc(v):
		s := fmt.Sprintf("%.0f", v)
		for i := len(s) - 3; i > 0; i -= 3 {
			s = s[:i] + "," + s[i:]
		}
		return s
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	case v < 0.01:
		return fmt.Sprintf("%.4f", v)
	}
	return fmt.Sprintf("%.2f", v)
}

// formatRatios returns the median of the ratios, followed by their range if there are several.
func formatRatios(ratios []float64) string {
	s, ok := summarize(ratios)
	if !ok {
		return ""
	}
	text := FormatNumber(s.Median) + "×"
	if len(ratios) > 1 {
		text += fmt.Sprintf(" (%s–%s)", FormatNumber(s.Min), FormatNumber(s.Max))
	}
	return text
}

// metricLabels lists the metrics that progress lines and comparisons show.
var metricLabels = []struct{ metric, label string }{
	{"rate", "throughput"}, {"cpu", "CPU/op"}, {"p50", "p50"}, {"p99", "p99"},
	{"idle", "idle CPU"}, {"gap", "write gap"}, {"last", "fan-out"}, {"write", "first write"},
	{"ns", "lookup"}, {"live", "live heap/znode"},
}

// reportable reports whether a metric is meaningful for the sample. A failover trial counts its
// writes, but their throughput and CPU cost are not its result.
func (s *Sample) reportable(metric string) bool {
	_, ok := s.Metric(metric)
	return ok && (s.Latency != "" || metric != "rate" && metric != "cpu")
}

// Summary returns the main metrics of the sample as one line of progress output.
func (s *Sample) Summary() string {
	if s.Failed != "" {
		return "FAILED: " + s.Failed
	}
	var parts []string
	for _, m := range metricLabels {
		if v, _ := s.Metric(m.metric); s.reportable(m.metric) {
			parts = append(parts, m.label+" "+FormatMetric(m.metric, v))
		}
	}
	if len(s.Errors) > 0 {
		parts = append(parts, fmt.Sprint("errors ", s.Errors))
	}
	return strings.Join(parts, ", ")
}
