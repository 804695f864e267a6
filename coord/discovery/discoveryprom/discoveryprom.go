// Package discoveryprom exports Prometheus metrics for services, instance health checks and DNS
// queries. Register the result of [New], and connect its sources with [Metrics.SetServices],
// [Metrics.SetDNS] and [Metrics.Check].
package discoveryprom

import (
	"cmp"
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
// At most 100 services have their own series. See [Metrics.SetProtectedServices] for those that are
// not world-readable. The methods of Metrics may be called concurrently.
type Metrics struct {
	services, instances, changes, age, kept, answers, limited *prometheus.Desc

	checks *prometheus.HistogramVec
	source atomic.Pointer[source]
	dns    atomic.Pointer[Answerer]

	protected atomic.Pointer[protectedSource]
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
		services: desc("discovery_services", "Number of services."),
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
	if s.all && names != nil {
		load(s.services, names.Names[:min(len(names.Names), maxServices)])
	}
	public := s.services.Followed()
	all := make(map[string]*summary)
	for n, name := range slices.Sorted(maps.Keys(public)) {
		if n < maxServices {
			w, x := public[name], summaryOf(all, strings.ToValidUTF8(name, "?"))
			x.add(w, slices.Collect(w.Set().All()))
			x.changes += w.Count()
		}
	}
	if p := m.protected.Load(); p != nil {
		names = cmp.Or(p.services.Known(), names)
		p.summarize(all, public)
	}
	if names != nil {
		to <- prometheus.MustNewConstMetric(m.services, prometheus.GaugeValue,
			float64(len(names.Names)))
	}
	for label, x := range all {
		m.collectService(to, label, x)
	}
}

// load starts watching the named services, and returns the watchers of those that are readable and
// have been read within firstRead.
func load(services *catalog.Catalog, names []string) map[string]*discovery.Watcher {
	ctx, cancel := context.WithTimeout(context.Background(), firstRead)
	defer cancel()
	now, end := context.WithCancel(ctx)
	end()
	watchers := make(map[string]*discovery.Watcher, len(names))
	// start all loads, and then wait for them
	for _, wait := range []context.Context{now, ctx} {
		for _, name := range names {
			if w, err := services.Service(wait, name); err == nil {
				watchers[name] = w
			}
		}
	}
	return watchers
}

// summary holds the values of the series that have the same service label.
type summary struct {
	states  [discovery.Unreachable + 1]int
	changes uint64
	age     time.Duration // the maximum of the services
	hasAge  bool
	kept    float64
}

// summaryOf returns the summary with the given label, which it adds if necessary.
func summaryOf(all map[string]*summary, label string) *summary {
	if all[label] == nil {
		all[label] = new(summary)
	}
	return all[label]
}

// add includes a service with the given instances.
func (x *summary) add(w *discovery.Watcher, instances []*discovery.Instance) {
	for _, i := range instances {
		x.states[i.State]++
	}
	if asOf := w.AsOf(); !asOf.IsZero() {
		x.age, x.hasAge = max(x.age, time.Since(asOf)), true
	}
	if w.Set().Rule() != discovery.Live {
		x.kept = 1
	}
}

func (m *Metrics) collectService(to chan<- prometheus.Metric, label string, x *summary) {
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value,
			append([]string{label}, labels...)...)
	}
	for state, n := range x.states {
		gauge(m.instances, float64(n), discovery.State(state).String())
	}
	to <- prometheus.MustNewConstMetric(m.changes, prometheus.CounterValue, float64(x.changes),
		label)
	if x.hasAge {
		gauge(m.age, x.age.Seconds())
	}
	gauge(m.kept, x.kept)
}
