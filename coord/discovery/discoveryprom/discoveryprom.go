// Package discoveryprom exports Prometheus metrics for services, instance health checks and DNS
// queries. Register the result of [New], and connect its sources with [Metrics.SetServices],
// [Metrics.SetDNS] and [Metrics.Check].
package discoveryprom

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/catalog"
)

const (
	// maxServices limits the services that have their own series. The first ones by name are
	// exported.
	maxServices = 100
	// firstRead is how long a scrape waits for services that have not been loaded yet.
	firstRead = time.Second
)

// Metrics is a prometheus.Collector that exports these metrics:
//
//	strata_discovery_services                number of services
//	strata_discovery_instances               instances by service and state
//	strata_discovery_changes_total           changes to a service since it was first watched
//	strata_discovery_age_seconds             upper bound on the age of the local view of a service
//	strata_discovery_kept                    1 while callers use a service's last known instances
//	strata_discovery_check_duration_seconds  health check duration by result
//	strata_dns_answers_total                 DNS responses by code, such as NOERROR
//	strata_dns_limited_total                 DNS responses truncated by the per-client rate limit
//
// At most 100 services have their own series. The methods of Metrics may be called concurrently.
type Metrics struct {
	services, instances, changes, age, kept, answers, limited *prometheus.Desc

	checks *prometheus.HistogramVec
	source atomic.Pointer[source]
	dns    atomic.Pointer[Answerer]
}

type source struct {
	services *catalog.Catalog
	all      bool
}

// Answerer provides DNS response counters. *discoverydns.Server implements it.
type Answerer interface {
	Answers() map[string]uint64 // responses by response code
	Limited() uint64            // responses sent without records because of the rate limit
}

// New returns a Metrics without sources, which exports nothing until they are set.
func New() *Metrics {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("strata_"+name, help, labels, nil)
	}
	return &Metrics{
		services: desc("discovery_services", "Number of world-readable services."),
		instances: desc("discovery_instances",
			"Number of instances of a service in each state, as seen by its callers.",
			"service", "state"),
		changes: desc("discovery_changes_total",
			"Total caller-visible changes to a service since this process started watching it.",
			"service"),
		age: desc("discovery_age_seconds",
			"Upper bound on the age of this process's view of a service.",
			"service"),
		kept:    desc("discovery_kept", "1 if callers are using the last known instances of a service because the last ready ones were lost or the cluster is unreachable, otherwise 0.", "service"),
		answers: desc("dns_answers_total", "Total DNS responses, by response code.", "code"),
		limited: desc("dns_limited_total", "Total UDP responses that told a client to retry over TCP because it exceeded the DNS rate limit."),
		checks: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "strata_discovery_check_duration_seconds",
			Help: "Duration of instance health checks, by result.",
		}, []string{"result"}),
	}
}

// SetServices sets the catalog whose services are exported. If the boolean argument is true, the
// first scrape starts watching every service. Otherwise only the services that clients have looked
// up are exported.
func (m *Metrics) SetServices(services *catalog.Catalog, all bool) {
	m.source.Store(&source{services, all})
}

// SetDNS sets the DNS server whose responses are counted.
func (m *Metrics) SetDNS(server Answerer) { m.dns.Store(&server) }

// Check returns a copy of the health check c that records its duration and result in m.
func (m *Metrics) Check(c discovery.Check) discovery.Check {
	if probe := c.Probe; probe != nil {
		c.Probe = func(ctx context.Context) error {
			return m.measure(func() error { return probe(ctx) })
		}
	}
	if ask := c.Ask; ask != nil {
		c.Ask = func(ctx context.Context, addr string) error {
			return m.measure(func() error { return ask(ctx, addr) })
		}
	}
	return c
}

func (m *Metrics) measure(check func() error) error {
	began := time.Now()
	err := check()
	result := discovery.Passing
	switch {
	case errors.Is(err, discovery.ErrWarning):
		result = discovery.Warning
	case err != nil:
		result = discovery.Critical
	}
	m.checks.WithLabelValues(result.String()).Observe(time.Since(began).Seconds())
	return err
}

// Describe implements prometheus.Collector.
func (m *Metrics) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{m.services, m.instances, m.changes, m.age, m.kept,
		m.answers, m.limited} {
		to <- d
	}
	m.checks.Describe(to)
}

// Collect implements prometheus.Collector.
func (m *Metrics) Collect(to chan<- prometheus.Metric) {
	m.checks.Collect(to)
	if s := m.dns.Load(); s != nil {
		for code, n := range (*s).Answers() {
			to <- prometheus.MustNewConstMetric(m.answers, prometheus.CounterValue, float64(n),
				code)
		}
		to <- prometheus.MustNewConstMetric(m.limited, prometheus.CounterValue,
			float64((*s).Limited()))
	}
	s := m.source.Load()
	if s == nil {
		return
	}
	names := s.services.Known()
	if names != nil {
		to <- prometheus.MustNewConstMetric(m.services, prometheus.GaugeValue,
			float64(len(names.Names)))
	}
	all := s.followed(names)
	for n, name := range slices.Sorted(maps.Keys(all)) {
		if n < maxServices {
			m.collectService(to, name, all[name])
		}
	}
}

// followed returns the watchers of the services to export.
func (s *source) followed(names *catalog.Listing) map[string]*discovery.Watcher {
	if s.all && names != nil {
		ctx, cancel := context.WithTimeout(context.Background(), firstRead)
		defer cancel()
		now, end := context.WithCancel(ctx)
		end()
		first := names.Names[:min(len(names.Names), maxServices)]
		// start all loads, and then wait for them
		for _, wait := range []context.Context{now, ctx} {
			for _, name := range first {
				_, _ = s.services.Service(wait, name) // an unreadable service has no metrics
			}
		}
	}
	return s.services.Followed()
}

func (m *Metrics) collectService(to chan<- prometheus.Metric, name string, w *discovery.Watcher) {
	name = strings.ToValidUTF8(name, "?")
	gauge := func(d *prometheus.Desc, x float64, labels ...string) {
		to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, x,
			append([]string{name}, labels...)...)
	}
	set := w.Set()
	var states [discovery.Unreachable + 1]int
	for i := range set.All() {
		states[i.State]++
	}
	for state, n := range states {
		gauge(m.instances, float64(n), discovery.State(state).String())
	}
	to <- prometheus.MustNewConstMetric(m.changes, prometheus.CounterValue, float64(w.Count()),
		name)
	if asOf := w.AsOf(); !asOf.IsZero() {
		gauge(m.age, time.Since(asOf).Seconds())
	}
	kept := 0.0
	if set.Rule() != discovery.Live {
		kept = 1
	}
	gauge(m.kept, kept)
}
