package trafficotel

import (
	"fmt"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	sdk "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/strata-coord/strata/traffic"
)

var encoder = attribute.DefaultEncoder()

// fixedStats is a source that returns constant statistics.
type fixedStats traffic.Stats

func (p *fixedStats) Stats() traffic.Stats { return traffic.Stats(*p) }

// read returns the current metric values, by name and attributes.
func read(t *testing.T, r sdk.Reader) map[string]float64 {
	t.Helper()
	var all metricdata.ResourceMetrics
	if err := r.Collect(t.Context(), &all); err != nil {
		t.Fatal(err)
	}
	values := make(map[string]float64)
	for _, scope := range all.ScopeMetrics {
		for _, m := range scope.Metrics {
			store := func(attrs string, v float64) { values[m.Name+" "+attrs] = v }
			switch d := m.Data.(type) {
			case metricdata.Sum[int64]:
				for _, p := range d.DataPoints {
					store(p.Attributes.Encoded(encoder), float64(p.Value))
				}
			case metricdata.Gauge[int64]:
				for _, p := range d.DataPoints {
					store(p.Attributes.Encoded(encoder), float64(p.Value))
				}
			case metricdata.Sum[float64]:
				for _, p := range d.DataPoints {
					store(p.Attributes.Encoded(encoder), p.Value)
				}
			case metricdata.Gauge[float64]:
				for _, p := range d.DataPoints {
					store(p.Attributes.Encoded(encoder), p.Value)
				}
			}
		}
	}
	return values
}

func TestMetricsExportClientStatsUntilStopped(t *testing.T) {
	p := &fixedStats{Retries: 3, Reconnects: 2, Sessions: 1, Locks: 4, Watches: 5,
		Staleness: 2 * time.Second, StalenessKnown: true}
	p.Reads.Count, p.Reads.Errors, p.Reads.Sum = 10, 1, 20*time.Millisecond
	p.Reads.Buckets[23] = 10 // up to 3 ms
	reader := sdk.NewManualReader()
	provider := sdk.NewMeterProvider(sdk.WithReader(reader))
	stop, err := Metrics(provider, p)
	if err != nil {
		t.Fatal(err)
	}
	got := read(t, reader)
	for name, want := range map[string]float64{
		"requests kind=read": 10, "requests kind=write": 0, "errors kind=read": 1,
		"time kind=read":                   0.02,
		"duration kind=read,quantile=0.99": traffic.LatencyBound(23).Seconds(), "retries ": 3,
		"reconnects ": 2,
		"staleness ":  2, "sessions ": 1, "locks ": 4, "watches ": 5,
	} {
		if v, ok := got["strata.client."+name]; !ok || v != want {
			t.Errorf("%s = %v, want %v; all metrics: %s", name, v, want, fmt.Sprint(got))
		}
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	if got := read(t, reader); len(got) > 0 {
		t.Errorf("metrics after stop = %v, want none", got)
	}
}
