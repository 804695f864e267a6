// Package trafficprom exports request statistics as Prometheus metrics. The number of series is
// bounded regardless of the number of clients and paths. Labels contain route prefixes, and never
// other paths, which ACLs may hide. docs/reference/metrics.md lists the metrics.
//
// Package server exports the same metrics itself, so this package is for a node without a server.
package trafficprom

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/internal/traffic/advice"
	"github.com/strata-coord/strata/internal/traffic/book"
	"github.com/strata-coord/strata/internal/traffic/trafficmetrics"
	"github.com/strata-coord/strata/traffic"
)

// Metrics exports the requests that it receives. Set it as coord.Config.Traffic or
// agent.Config.Traffic, and register it with Prometheus. Its methods may be called concurrently.
type Metrics interface {
	traffic.Sink
	prometheus.Collector
}

// Option configures the result of [New].
type Option func(*options)

type options struct{ routes func() []string }

// WithRoutes supplies the prefixes of the cluster's routes, as in coord.Node.Settings. prefixes is
// called at each scrape. Without this option, all requests are counted under "/".
func WithRoutes(prefixes func() []string) Option {
	return func(o *options) { o.routes = prefixes }
}

// New returns Metrics without any requests. They use a few megabytes at most, and need no cleanup.
func New(opts ...Option) Metrics {
	o := options{routes: func() []string { return nil }}
	for _, apply := range opts {
		apply(&o)
	}
	recorder := book.NewRecorder()
	sink := advice.Beside(recorder)
	return struct {
		traffic.Sink
		prometheus.Collector
	}{sink, trafficmetrics.New(recorder, sink, o.routes)}
}
