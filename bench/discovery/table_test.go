package discovery

import (
	"context"
	"strings"
	"testing"
	"time"
)

func TestTableShowsMediansAndRatios(t *testing.T) {
	all := []system{{name: strataMembers}, {name: strataAgents}, {name: "x"}, {name: "y"}}
	r := results{
		strataMembers: {{registered: 1000, lookupTime: 10}, {registered: 3000, lookupTime: 10}},
		strataAgents:  {{registered: 500}, nil, {registered: 700}},
		"x":           {{registered: 100, lookupTime: 55}, {registered: 150, lookupTime: 45}},
	}
	var text strings.Builder
	if err := r.table(&text, all); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(text.String(), "\n")
	// Members are 10 and 20 times better. Agents are 5 times better in their only common round.
	for n, want := range map[int]string{
		0:                "| | Strata, members | Strata, agents | x | y |",
		2:                "| " + metrics[registered].name + " | 2,000 | 600 | 125 (15.0, 5.00×) | |",
		len(metrics) + 1: "| " + metrics[lookupTime].name + " | 10.0 | | 50.0 (5.00×) | |",
	} {
		if lines[n] != want {
			t.Errorf("line %d is %q, want %q", n, lines[n], want)
		}
	}
}

func TestMetricTableIsIndexedByMetricID(t *testing.T) {
	for n, m := range metrics {
		if m.metric != metric(n) {
			t.Errorf("metric %q has index %d, want %d", m.name, n, m.metric)
		}
	}
}

func TestFormatNumberRoundsAndGroups(t *testing.T) {
	for x, want := range map[float64]string{
		1234567: "1,234,567", 99.96: "100.0", 1000: "1,000", 12.34: "12.3", 0.123: "0.12",
	} {
		if got := formatNumber(x); got != want {
			t.Errorf("formatNumber(%v) = %s, want %s", x, got, want)
		}
	}
}

func TestPercentileUsesNearestRank(t *testing.T) {
	var all []time.Duration
	for n := range 200 {
		all = append(all, time.Duration(200-n))
	}
	if percentile(nil, 50) != 0 || percentile(all, 50) != 100 || percentile(all, 99) != 198 ||
		percentile(all, 100) != 200 {
		t.Errorf("p50, p99, p100 = %d, %d, %d; want 100, 198, 200", percentile(all, 50),
			percentile(all, 99), percentile(all, 100))
	}
}

func TestDriverProcessParsesResponsesAndReportsExit(t *testing.T) {
	s, err := startDriver(t.Context(), t.TempDir(), "sh", "-c",
		`echo ready; read a; read b; echo "drop 7"; echo "fill 1 2"; read c; echo add; read d`)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Kill()
	responses, err := s.request("fill 5", "drop 3")
	if err != nil || len(responses["fill"]) != 2 || responses["fill"][1] != 2 ||
		len(responses["drop"]) != 1 {
		t.Errorf("request = %v, %v; want fill [1 2] and drop [7]", responses, err)
	}
	if took, err := s.requestOne("add 1"); err == nil {
		t.Errorf("response without a duration = %v, want an error", took)
	}
	if responses, err := s.request("close"); err == nil {
		t.Errorf("request to an exited driver = %v, want an error", responses)
	}
	if _, err := startDriver(context.Background(), t.TempDir(), "false"); err == nil {
		t.Error("startDriver(false) succeeded, want an error")
	}
}

func TestDNSAddrParsesReadyLine(t *testing.T) {
	for line, want := range map[string]string{
		"ready agent members=127.0.0.1:1 dns=127.0.0.1:53": "127.0.0.1:53", "ready": "", "": "",
	} {
		if got := dnsAddr(line); got != want {
			t.Errorf("dnsAddr(%q) = %q, want %q", line, got, want)
		}
	}
}
