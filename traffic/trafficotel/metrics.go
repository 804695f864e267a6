// Package trafficotel exports the metrics and traces of a node or agent to OpenTelemetry. [Metrics]
// registers the strata.client.* instruments, and [Tracer] creates spans for requests.
//
//	stop, err := trafficotel.Metrics(otel.GetMeterProvider(), node)
package trafficotel

import (
	"context"
	"fmt"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/strata-coord/strata/traffic"
)

// Source provides client statistics. *coord.Node and *agent.Agent implement it.
type Source interface{ Stats() traffic.Stats }

// scope is the OpenTelemetry instrumentation scope.
const scope = "github.com/strata-coord/strata"

// quantiles are the latency quantiles that strata.client.duration reports.
var quantiles = []float64{0.5, 0.95, 0.99}

// instruments holds the OpenTelemetry instruments of one Source.
type instruments struct {
	requests, errors, retries, reconnects metric.Int64ObservableCounter
	busy                                  metric.Float64ObservableCounter
	duration, staleness                   metric.Float64ObservableGauge
	sessions, locks, watches              metric.Int64ObservableGauge
}

// Metrics registers asynchronous instruments with the provider, which report the statistics of the
// given node or agent. They are read at collection time and add no cost to requests. Call the
// returned function to unregister them.
func Metrics(p metric.MeterProvider, from Source) (stop func() error, err error) {
	meter := p.Meter(scope)
	var x instruments

	counter := func(to *metric.Int64ObservableCounter, name, unit, text string) {
		if err == nil {
			*to, err = meter.Int64ObservableCounter("strata.client."+name, metric.WithUnit(unit),
				metric.WithDescription(text))
		}
	}
	gauge := func(to *metric.Int64ObservableGauge, name, unit, text string) {
		if err == nil {
			*to, err = meter.Int64ObservableGauge("strata.client."+name, metric.WithUnit(unit),
				metric.WithDescription(text))
		}
	}
	seconds := func(to *metric.Float64ObservableGauge, name, text string) {
		if err == nil {
			*to, err = meter.Float64ObservableGauge("strata.client."+name, metric.WithUnit("s"),
				metric.WithDescription(text))
		}
	}

	counter(&x.requests, "requests", "{request}", "Total Strata requests made by this process, by kind.")
	counter(&x.errors, "errors", "{request}", "Total Strata requests of this process that failed, by kind.")
	counter(&x.retries, "retries", "{retry}",
		"Requests retried because the connection to a member or the leader was lost.")
	counter(&x.reconnects, "reconnects", "{connection}",
		"Total times that this process reconnected to a cluster member.")
	seconds(&x.duration, "duration", "Request latency since startup, by kind and quantile.")
	seconds(&x.staleness, "staleness", "Upper bound on the age of locally cached data.")
	gauge(&x.sessions, "sessions", "{session}", "Open sessions of this process.")
	gauge(&x.locks, "locks", "{lock}", "Locks held by this process.")
	gauge(&x.watches, "watches", "{watch}", "Active watches.")
	if err == nil {
		x.busy, err = meter.Float64ObservableCounter("strata.client.time", metric.WithUnit("s"),
			metric.WithDescription("Total time spent in requests, by kind."))
	}
	if err != nil {
		return nil, fmt.Errorf("trafficotel: %w", err)
	}

	r, err := meter.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		s := from.Stats()
		x.observe(o, &s)
		return nil
	}, x.requests, x.errors, x.retries, x.reconnects, x.busy, x.duration, x.staleness, x.sessions,
		x.locks, x.watches)
	if err != nil {
		return nil, fmt.Errorf("trafficotel: %w", err)
	}
	return r.Unregister, nil
}

func (x *instruments) observe(o metric.Observer, s *traffic.Stats) {
	for _, c := range []struct {
		kind  string
		calls *traffic.Calls
	}{{"read", &s.Reads}, {"write", &s.Writes}} {
		kind := attribute.String("kind", c.kind)
		of := metric.WithAttributes(kind)
		o.ObserveInt64(x.requests, c.calls.Count, of)
		o.ObserveInt64(x.errors, c.calls.Errors, of)
		o.ObserveFloat64(x.busy, c.calls.Sum.Seconds(), of)
		if c.calls.Count == 0 {
			continue
		}
		for _, q := range quantiles {
			o.ObserveFloat64(x.duration, c.calls.Quantile(q).Seconds(),
				metric.WithAttributes(kind, attribute.Float64("quantile", q)))
		}
	}
	o.ObserveInt64(x.retries, s.Retries)
	o.ObserveInt64(x.reconnects, s.Reconnects)
	if s.StalenessKnown {
		o.ObserveFloat64(x.staleness, s.Staleness.Seconds())
	}
	o.ObserveInt64(x.sessions, int64(s.Sessions))
	o.ObserveInt64(x.locks, int64(s.Locks))
	o.ObserveInt64(x.watches, int64(s.Watches))
}
