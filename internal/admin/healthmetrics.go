package admin

import (
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/internal/api/divergence"
)

// healthMetrics exports the quorum, the checksums, the certificates, the disk, the memory budget
// and refused writes. A series is absent while its value is unknown, so that it does not trigger
// alerts.
type healthMetrics struct {
	voters, available, wiped, tolerance    *prometheus.Desc
	expiry, clientsExpiring, clientExpiry  *prometheus.Desc
	free, reserve, fsync                   *prometheus.Desc
	memoryData, memoryBudget, memoryExempt *prometheus.Desc
	diverged, conflict, verified           *prometheus.Desc
	refusals, recentRefusals               *prometheus.Desc
	stopDelayed, suspended                 *prometheus.Desc
}

func newHealthMetrics() *healthMetrics {
	return &healthMetrics{
		voters: desc("voters", "Number of voters in the Raft configuration."),
		available: desc("voters_available",
			"Number of voters that are reachable from this member, able to vote and not quarantined."),
		wiped: desc("voters_wiped",
			"Number of voters that run with an empty data directory and cannot vote."),
		suspended: desc("voters_suspended",
			"Number of members that are down and have no vote until they return. They do not count as voters. Absent while this member is not ready."),
		tolerance: desc("failure_tolerance",
			"Number of additional voters that can fail without losing the quorum."),
		stopDelayed: desc("stop_delayed",
			"1 while a planned stop of this member waits to keep the quorum. Absent otherwise.",
			"reason"),
		expiry: desc("certificate_expiry_timestamp_seconds",
			"Unix time at which a loaded certificate expires.", "use"),
		clientsExpiring: desc("client_certificates_expiring",
			"Number of certificates of connected clients that have expired, or expire within 30 days. Absent if there are none.",
			"listener"),
		clientExpiry: desc("client_certificate_expiry_timestamp_seconds",
			"Unix time at which the first of the expiring certificates of connected clients expires. Absent if there are none.",
			"listener"),
		free: desc("disk_free_bytes", "Free space in the file system of the data directory."),
		reserve: desc("disk_reserve_bytes",
			"Free disk space below which this member stops accepting writes."),
		fsync: desc("fsync_duration_seconds", "Latency of durable writes to the Raft log."),
		memoryData: desc("memory_data_bytes",
			"Estimated memory of the znodes on all tiers, including version history."),
		memoryBudget: desc("memory_budget_bytes",
			"Size of the data above which writes that add data are rejected. Absent without a memory limit."),
		memoryExempt: desc("memory_budget_exempt",
			"1 if this member's memory limit is not enforced because its existing data is too large, otherwise 0."),
		diverged: desc("diverged",
			"1 if this member is quarantined because its replica differs from the majority, otherwise 0."),
		conflict: desc("checksum_conflict",
			"1 if this member's replica differs from that of a voter and no majority agrees, otherwise 0."),
		verified: desc("checksum_verified_index",
			"Last log index at which this member's checksum matched a majority of the voters. Absent while there is no match."),
		refusals: desc("route_refusals_total",
			"Writes that this member refused because an eventual route does not support them."),
		recentRefusals: desc("route_refusals_recent",
			"Writes that eventual routes refused at any member, by the prefix of the route. A write is counted until its directory has had none for an hour, or its route changes. Run \"strata status\" for the directories, the clients and the remedy.",
			"directory", "operation"),
	}
}

func (m *healthMetrics) describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		m.voters, m.available, m.wiped, m.tolerance, m.expiry, m.free, m.reserve, m.fsync,
		m.memoryData, m.memoryBudget, m.memoryExempt, m.diverged, m.conflict, m.verified,
		m.refusals, m.recentRefusals, m.stopDelayed, m.clientsExpiring, m.clientExpiry, m.suspended,
	} {
		ch <- d
	}
}

func (m *healthMetrics) collect(ch chan<- prometheus.Metric, s *Status) {
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}

	if q := s.Quorum; q != nil {
		gauge(m.voters, float64(q.Voters))
		gauge(m.available, float64(q.Available))
		gauge(m.wiped, float64(q.wiped()))
		gauge(m.tolerance, float64(q.FailureTolerance))
	}
	if s.Quorum != nil && s.Ready {
		gauge(m.suspended, float64(len(s.Suspended)))
	}
	if s.StopDelay != "" {
		gauge(m.stopDelayed, 1, strings.ToValidUTF8(s.StopDelay, "?"))
	}
	if c := s.Checksum; c != nil {
		gauge(m.diverged, boolToFloat(c.State == divergence.Diverged))
		gauge(m.conflict, boolToFloat(c.State == divergence.Conflict))
		if c.State == divergence.OK {
			gauge(m.verified, float64(c.Index))
		}
	}

	for _, c := range s.Certificates {
		gauge(m.expiry, float64(c.Expires.Unix()), c.Use)
	}
	for _, e := range s.ExpiringCertificates {
		gauge(m.clientsExpiring, float64(e.Total), e.Listener)
		if len(e.First) > 0 {
			gauge(m.clientExpiry, float64(e.First[0].Expires.Unix()), e.Listener)
		}
	}

	if b := s.MemoryBudget; b != nil {
		gauge(m.memoryData, float64(b.Data))
		if b.Budget > 0 {
			gauge(m.memoryBudget, float64(b.Budget))
			gauge(m.memoryExempt, boolToFloat(b.Exempt))
		}
	}

	if s.Role != RoleAgent {
		ch <- prometheus.MustNewConstMetric(m.refusals, prometheus.CounterValue, float64(s.RefusalsTotal))
	}
	for labels, n := range refusalsByRoute(s) {
		gauge(m.recentRefusals, float64(n), labels[:]...)
	}

	d := s.Storage
	if d != nil && d.Reserve > 0 {
		gauge(m.free, float64(d.Free))
		gauge(m.reserve, float64(d.Reserve))
	}
	if d != nil && d.Histogram != nil {
		ch <- prometheus.MustNewConstHistogram(m.fsync, uint64(d.Fsyncs), d.Histogram.Sum.Seconds(),
			d.Histogram.Buckets)
	}
}

// Histogram is a latency distribution.
type Histogram struct {
	Sum     time.Duration
	Buckets map[float64]uint64 // cumulative counts by upper bound in seconds
}
