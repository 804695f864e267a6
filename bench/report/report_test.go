package report

import (
	"bytes"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/bench/load"
)

func near(a, b float64) bool { return math.Abs(a-b) <= 0.02*math.Abs(b) }

// sample returns a two-second measurement of count operations with a constant latency.
func sample(t *testing.T, row, system string, round int, count int64, latency time.Duration) Sample {
	t.Helper()
	l := load.NewLatency()
	for range 100 {
		l.Add(latency)
	}
	text, err := l.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return Sample{Row: row, System: system, Round: round, Count: count, Seconds: 2, Server: 3,
		Client: 1, Latency: text}
}

func TestMetricDerivesValuesFromSample(t *testing.T) {
	s := sample(t, "x", "strata", 1, 1000, 20*time.Millisecond)
	s.Values = map[string]float64{"gap": 0.25}
	for name, want := range map[string]float64{"rate": 500, "cpu": 3000, "p50": 0.02, "p999": 0.02,
		"max": 0.02, "gap": 0.25} {
		if got, ok := s.Metric(name); !ok || !near(got, want) {
			t.Errorf("%s: %v, %v; want %v", name, got, ok, want)
		}
	}
	if got, ok := s.Metric("nothing"); ok {
		t.Errorf("unknown metric = %v, want no value", got)
	}
	if got, ok := (&Sample{}).Metric("rate"); ok {
		t.Errorf("rate of an empty sample = %v, want no value", got)
	}
	s.Failed = "timeout"
	if got, ok := s.Metric("rate"); ok {
		t.Errorf("rate of a failed sample = %v, want no value", got)
	}
}

func TestSummarizeReturnsMedianAndRange(t *testing.T) {
	for _, c := range []struct {
		all  []float64
		want spread
	}{
		{[]float64{3, 1, 2}, spread{2, 1, 3}},
		{[]float64{4, 1, 2, 3}, spread{2.5, 1, 4}},
		{[]float64{7}, spread{7, 7, 7}},
	} {
		if got, ok := summarize(c.all); !ok || got != c.want {
			t.Errorf("%v: got %v, want %v", c.all, got, c.want)
		}
	}
	if got, ok := summarize(nil); ok {
		t.Errorf("summarize(nil) = %v, want no value", got)
	}
}

func TestRatiosPairRounds(t *testing.T) {
	a, b := map[int]float64{1: 10, 2: 30, 3: 5, 5: 1}, map[int]float64{1: 5, 2: 3, 4: 1, 5: 0}
	if got := ratios(a, b); !reflect.DeepEqual(got, []float64{2, 10}) {
		t.Errorf("ratios = %v, want [2 10]", got)
	}
}

func value(row, system, metric string, v float64) Sample {
	return Sample{Row: row, System: system, Round: 1, Values: map[string]float64{metric: v}}
}

// run returns two rounds in which Strata has 16 and 10 times the throughput of ZooKeeper.
func run(t *testing.T) *Run {
	const ms = time.Millisecond
	stopped := value("failover-sigstop", ZooKeeper, "gap", 10)
	stopped.Errors = map[string]int64{"code -4": 3}
	return &Run{When: time.Unix(1790000000, 0), Mode: "quick", Commit: "abc", Notes: []string{"a note"},
		Samples: []Sample{
			sample(t, "set-64x32", Strata, 1, 16000, ms), sample(t, "set-64x32", Strata, 2, 20000, ms),
			sample(t, "set-64x32", ZooKeeper, 1, 1000, ms), sample(t, "set-64x32", ZooKeeper, 2, 2000, ms),
			sample(t, "set-64x32", Etcd, 1, 500, ms), sample(t, "agent-set-64x32", Strata, 1, 8000, ms),
			sample(t, "set-1x1", Strata, 1, 300, ms), sample(t, "set-1x1", ZooKeeper, 1, 200, 2*ms),
			sample(t, "get-64x32", Strata, 1, 300, ms), sample(t, "floor-raft-2048", Machine, 1, 60000, ms),
			value("idle-3", Strata, "idle", 0.02), value("idle-3", Etcd, "idle", 0.01),
			value("agent-idle", Strata, "idle", 0.001),
			{Row: "failover-sigstop", System: Strata, Round: 1, Failed: "no leader"}, stopped,
		}}
}

func TestPageShowsRatiosAndFailures(t *testing.T) {
	var b strings.Builder
	if err := WritePage(&b, run(t)); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"| set 64×32 | 9,000/s | 750/s | 250/s | 13× (10–16) | 32× |",
		"| set 1×1 | 150/s | 100/s |  | 1.50× |  |",
		"| get 64×32 | 150/s |  |  |  |  |",
		"| set 64×32, agent | 4,000/s | 750/s | 250/s | 8× | 16× |",
		"| Idle CPU, three members | 2% |  | 1% |  | 0.50× |",
		"| Idle CPU, agent | 0.10% |  |  |  |  |",
		"| Failover after SIGSTOP | failed | 10 s |",
		"| set | 1.00 ms / 1.00 ms | 2.01 ms / 2.01 ms |  |",
		"| Bare Raft, 2,048 callers | 30,000/s | set 64×32 | 9,000/s |",
		"- failover-sigstop, Strata, round 1: no leader", "3 requests failed with code -4", "> a note",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	if strings.Contains(b.String(), "16×16") || strings.Contains(b.String(), "Additional") {
		t.Error("the page has rows that were not measured")
	}
	if t.Failed() {
		t.Log(b.String())
	}
}

func TestComparisonShowsRatiosToBaseline(t *testing.T) {
	const ms = time.Millisecond
	r := &Run{Samples: []Sample{
		sample(t, "set-1x1", Baseline, 1, 1000, 2*ms), sample(t, "set-1x1", Strata, 1, 2000, ms),
		sample(t, "set-1x1", Strata, 2, 2000, ms), sample(t, "set-1x1", Baseline, 2, 500, 2*ms),
		value("agent-idle", Strata, "idle", 0.01),
		{Row: "agent-idle", System: Baseline, Round: 1, Failed: "unknown command"},
	}}
	var b strings.Builder
	if err := WriteComparison(&b, r, "abc", Plain); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(strings.Fields(b.String()), " ")
	for _, want := range []string{
		"set-1x1 throughput 375/s 1,000/s 3.00 2.00–4.00",
		"set-1x1 CPU/op 4,500 µs 1,500 µs 0.38 0.25–0.50",
		"set-1x1 p99 2.01 ms 1.00 ms 0.50 0.50–0.50",
		"0 of 2 compared rows are more than 5% worse",
		"agent-idle idle CPU failed 1%", "agent-idle, baseline, round 1: unknown command",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is not in\n%s", want, b.String())
		}
	}
}

func TestRunSurvivesEncoding(t *testing.T) {
	want := run(t)
	var b bytes.Buffer
	if err := want.Write(&b); err != nil {
		t.Fatal(err)
	}
	got, err := Read(&b)
	if err != nil {
		t.Fatal(err)
	}
	if !got.When.Equal(want.When) || got.Commit != want.Commit ||
		!reflect.DeepEqual(got.Samples, want.Samples) {
		t.Errorf("Read = %+v, want %+v", got, want)
	}
	if _, err := Read(strings.NewReader("{}\n{")); err == nil {
		t.Error("Read of a truncated file succeeded, want an error")
	}
}

func TestFormatMetricChoosesUnits(t *testing.T) {
	for _, c := range []struct {
		metric string
		v      float64
		want   string
	}{
		{"rate", 1234567, "1,234,567/s"}, {"rate", 42, "42/s"}, {"p50", 0.0000631, "63.1 µs"},
		{"gap", 0.25, "250 ms"}, {"gap", 10.536, "10.5 s"}, {"live", 5 << 20, "5 MiB"},
		{"live", 1536, "1.50 KiB"}, {"ns", 349.6, "350 ns"}, {"kept", 0.953, "95.3%"},
		{"cpu", 4.44, "4.44 µs"},
	} {
		if got := FormatMetric(c.metric, c.v); got != c.want {
			t.Errorf("%s %v: got %q, want %q", c.metric, c.v, got, c.want)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add([]byte("{\"Mode\":\"full\"}\n{\"Row\":\"set-1x1\",\"System\":\"strata\",\"Count\":1,\"Seconds\":1,\"Latency\":\"x\"}\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := Read(bytes.NewReader(b))
		if err != nil {
			return
		}
		var out bytes.Buffer
		if err := WritePage(&out, r); err != nil || out.Len() == 0 {
			t.Errorf("WritePage wrote %d bytes, error %v; want a page", out.Len(), err)
		}
	})
}

func TestUpdatedWithReplacesOnlyRerunWorkloads(t *testing.T) {
	kept := value("wan-set-1x1", Strata, "p50", 0.1)
	stored := &Run{Samples: []Sample{{Row: "million-restart", System: Strata, Failed: "timeout"}, kept}}
	rerun := value("million-restart", Strata, "write", 2)
	got := stored.UpdatedWith(&Run{Commit: "abc", Samples: []Sample{rerun}})
	rerun.Rerun = Origin{Date: "0001-01-01", Commit: "abc", Build: Plain}
	if want := []Sample{kept, rerun}; !reflect.DeepEqual(got.Samples, want) {
		t.Errorf("samples = %+v, want %+v", got.Samples, want)
	}
	notes := got.rerunNotes()
	if len(notes) != 1 || !strings.Contains(notes[0], "abc, measured million-restart") {
		t.Errorf("notes = %q, want one that names the commit and the workload", notes)
	}
	if stored.Samples[0].Failed == "" {
		t.Errorf("stored samples = %+v, want them unchanged", stored.Samples)
	}
}

func TestPageShowsEachPeersBestWorkloadAndRangeOfTrials(t *testing.T) {
	r := &Run{Samples: []Sample{
		value("lock-new-go", Strata, "rate", 800),
		value("lock-new-64x1", ZooKeeper, "rate", 200), value("lock-new-1x64", ZooKeeper, "rate", 100),
		value("lock-new-64x1", Etcd, "rate", 100), value("lock-new-1x64", Etcd, "rate", 400),
		value("million-restart", Strata, "write", 9), value("million-restart", Strata, "write", 2),
		value("million-restart", Strata, "write", 3), value("million-restart", ZooKeeper, "write", 6),
		{Row: "million-memory", System: Strata, Round: 1, Count: 1}, // lacks the live heap
	}}
	var b strings.Builder
	if err := WritePage(&b, r); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]bool{
		"| A new lock per job, Go client | 800/s | 200/s | 400/s | 4× | 2× |": true,
		"| 1M znodes: cluster restart | 3 s (2 s–9 s, 3 trials) | 6 s | 2× |": true,
		"live heap per znode": false,
	} {
		if got := strings.Contains(b.String(), text); got != want {
			t.Errorf("page contains %q = %v, want %v:\n%s", text, got, want, &b)
		}
	}
}

func TestComparisonListsRowsBeyondTolerance(t *testing.T) {
	r := &Run{Samples: []Sample{
		value("lock-go", Baseline, "rate", 100), value("lock-go", Strata, "rate", 94),
		value("set-64x32", Baseline, "rate", 100), value("set-64x32", Strata, "rate", 96),
		value("idle-3", Baseline, "idle", 0.01), value("idle-3", Strata, "idle", 0.02),
		value("failover-sigkill", Baseline, "gap", 2), value("failover-sigkill", Strata, "gap", 1),
	}}
	var b strings.Builder
	if err := WriteComparison(&b, r, "abc", Plain); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"2 of 4 compared rows", "-only idle-3,lock-go\n"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("the comparison lacks %q:\n%s", want, &b)
		}
	}
}
