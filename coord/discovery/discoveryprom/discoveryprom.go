// Package discoveryprom tells Prometheus of services, of the checks of their instances, and of what
// is asked over DNS.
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
	// maxServices bounds the services that have series of their own: the first ones by name.
	maxServices = 100
	// firstRead is how long a scrape waits for services that are not known yet.
	firstRead = time.Second
)

// Metrics is a prometheus.Collector with these:
//
//	strata_discovery_services                  how many there are
//	strata_discovery_instances                 of a service, by state
//	strata_discovery_changes_total             of a service, since it is followed
//	strata_discovery_age_seconds               how old the service may be as it is known here
//	strata_discovery_kept                      1 while callers go on with instances from before
//	strata_discovery_check_duration_seconds    by result: passing, warning or critical
//	strata_dns_answers_total                   by code, such as NOERROR
//	strata_dns_limited_total                   answers that one client had too many of
//
// A hundred services have series of their own. Its methods may be called concurrently.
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

// Answerer is a *discoverydns.Server.
type Answerer interface {
	Answers() map[string]uint64 // by code
	Limited() uint64            // without records, as one client had too many
}

// New returns Metrics that have nothing to tell yet.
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
		kept: desc("discovery_kept", "1 if callers are using the last known instances of a "+
			"service because most instances disappeared at once or the cluster is "+
			"unreachable, otherwise 0.", "service"),
		answers: desc("dns_answers_total", "Total DNS responses, by response code.", "code"),
		limited: desc("dns_limited_total", "Total UDP responses that told a client to retry "+
			"over TCP because it exceeded the DNS rate limit."),
		checks: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "strata_discovery_check_duration_seconds",
			Help: "Duration of instance health checks, by result.",
		}, []string{"result"}),
	}
}

// SetServices says which services to tell of: all, which follows them from the first scrape on, or
// those that somebody asks the Catalog for.
func (m *Metrics) SetServices(services *catalog.Catalog, all bool) {
	m.source.Store(&source{services, all})
}

// SetDNS says whose answers are counted.
func (m *Metrics) SetDNS(server Answerer) { m.dns.Store(&server) }

// Check returns c with its probes measured, for an [discovery.Instance].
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
			m.tell(to, name, all[name])
		}
	}
}

// followed returns the services to tell of.
func (s *source) followed(names *catalog.Listing) map[string]*discovery.Watcher {
	if s.all && names != nil {
		ctx, cancel := context.WithTimeout(context.Background(), firstRead)
		defer cancel()
		now, end := context.WithCancel(ctx)
		end()
		first := names.Names[:min(len(names.Names), maxServices)]
		for _, wait := range []context.Context{now, ctx} { // all are read at the same time
			for _, name := range first {
				_, _ = s.services.Service(wait, name) // what can't be read has no figures
			}
		}
	}
	return s.services.Followed()
}

func (m *Metrics) tell(to chan<- prometheus.Metric, name string, w *discovery.Watcher) {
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
