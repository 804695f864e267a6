package httpapi

import "github.com/prometheus/client_golang/prometheus"

var sessionsExpired = prometheus.NewDesc("strata_sessions_expired_total",
	"Total sessions that this member has expired. Only one member counts each expiry, so use the sum over all members.",
	nil, nil)

// SessionMetrics is a prometheus.Collector for the expiries of sessions. Set Expired before use.
type SessionMetrics struct {
	Expired func() (total int64, isMember bool)
}

// Describe implements prometheus.Collector.
func (m *SessionMetrics) Describe(ch chan<- *prometheus.Desc) { ch <- sessionsExpired }

// Collect implements prometheus.Collector.
func (m *SessionMetrics) Collect(ch chan<- prometheus.Metric) {
	if total, isMember := m.Expired(); isMember {
		ch <- prometheus.MustNewConstMetric(sessionsExpired, prometheus.CounterValue, float64(total))
	}
}
