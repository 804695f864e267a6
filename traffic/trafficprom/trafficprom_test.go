package trafficprom

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/traffic"
)

// series gathers the metrics, by name and label.
func series(t *testing.T, c prometheus.Collector) map[string]float64 {
	t.Helper()
	r := prometheus.NewRegistry()
	if err := r.Register(c); err != nil {
		t.Fatal(err)
	}
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	all := make(map[string]float64)
	for _, f := range families {
		for _, m := range f.Metric {
			all[f.GetName()+" "+m.Label[0].GetValue()] = m.GetGauge().GetValue() +
				m.GetCounter().GetValue() + float64(m.GetHistogram().GetSampleCount())
		}
	}
	return all
}

func TestRateIsAveragedOverObservedPeriod(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := New()
		for range 99 {
			c.Record(&traffic.Request{For: 10, At: time.Now(), Path: "/a"})
			time.Sleep(time.Second)
		}
		rate := series(t, c)["strata_traffic_path_requests_per_second /"]
		if rate < 9.8 || rate > 10.2 {
			t.Errorf("%v requests a second, want 10", rate)
		}
	})
}

func TestTrafficIsLabeledWithRoutesInsteadOfPaths(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		routes := []string{"/config/a/b/c", "/config/a/b", "/config", "/idle", "/"} // as at an agent
		c := New(WithRoutes(func() []string { return routes }))
		for path, perSecond := range map[string]int{
			"": 1000, "/": 1, "/secret": 2, "/configured/secret": 4,
			"/config": 8, "/config/secret": 16, "/config/a/secret": 32,
			"/config/a/b": 64, "/config/a/b/secret": 128, "/config/a/b/c/secret": 256,
		} {
			c.Record(&traffic.Request{For: 60 * perSecond, At: time.Now(), Op: "getData", Path: path})
			time.Sleep(3 * time.Second) // so that the scrape merges several intervals
		}

		got := make(map[string]float64)
		for name, rate := range series(t, c) {
			if label, ok := strings.CutPrefix(name, "strata_traffic_path_requests_per_second "); ok {
				got[label] = rate
			}
		}
		want := map[string]float64{
			"/": 7, "/config": 56, "/config/a/b": 192, "/config/a/b/c": 256, "/idle": 0,
		}
		if !maps.Equal(got, want) {
			t.Errorf("rates = %v, want %v", got, want)
		}
	})
}

func TestCollectorExportsBoundedSeries(t *testing.T) {
	c := New(WithRoutes(func() []string { return []string{"/", "/config"} }))
	for range 60 {
		c.Record(&traffic.Request{For: 20, At: time.Now(), Took: 3 * time.Millisecond,
			Op:   "getData",
			Path: "/config/app", Tag: "shop", In: 10, Out: 20, Whole: true})
	}
	got := series(t, c)
	for name, want := range map[string]float64{
		"strata_request_duration_seconds getData": 1200, "strata_request_errors_total getData": 0,
		"strata_request_bytes_total getData": 12000, "strata_response_bytes_total getData": 24000,
		"strata_traffic_path_requests_per_second /config": 20,
		"strata_traffic_tag_requests_per_second shop":     20,
		"strata_traffic_habits polling":                   1,
	} {
		if n, ok := got[name]; !ok || n != want {
			t.Errorf("%s is %v, want %v", name, n, want)
		}
	}

	// Any client may send any operation, path and tag.
	for i := range 1200 {
		text := fmt.Sprint(i, "\xff", strings.Repeat("x", 1000))
		c.Record(&traffic.Request{For: 1, At: time.Now(),
			Took: time.Duration(i) * time.Millisecond,
			Op:   fmt.Sprint("opcode", i), Path: "/" + text, Tag: text, Error: "NoNode"})
	}
	const maxSeries = 10
	if n := len(series(t, c)); n < 4*65 || n > 4*65+2*maxSeries+1 {
		t.Errorf("series = %d, want %d to %d", n, 4*65, 4*65+2*maxSeries+1)
	}
}
