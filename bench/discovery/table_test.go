package discovery

import (
	"context"
	"strings"
	"testing"
	"time"
)

func TestTable(t *testing.T) {
	all := []system{{name: inMembers}, {name: inAgents}, {name: "x"}, {name: "y"}}
	r := results{
		inMembers: {{registered: 1000, looked: 10}, {registered: 3000, looked: 10}},
		inAgents:  {{registered: 500}, nil, {registered: 700}},
		"x":       {{registered: 100, looked: 55}, {registered: 150, looked: 45}},
	}
	var text strings.Builder
	if err := r.table(&text, all); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(text.String(), "\n")
	// In members it was 10 and 20 times as much, in agents 5 times, in the one common round.
	for n, want := range map[int]string{
		0:                "| | Strata, members | Strata, agents | x | y |",
		2:                "| " + metrics[registered].name + " | 2,000 | 600 | 125 (15.0, 5.00×) | |",
		len(metrics) + 1: "| " + metrics[looked].name + " | 10.0 | | 50.0 (5.00×) | |",
	} {
		if lines[n] != want {
			t.Errorf("line %d is %q, want %q", n, lines[n], want)
		}
	}
}

func TestMetricsAreInOrder(t *testing.T) {
	for n, m := range metrics {
		if m.metric != metric(n) {
			t.Errorf("%q is at %d", m.name, n)
		}
	}
}

func TestNumber(t *testing.T) {
	for x, want := range map[float64]string{
		1234567: "1,234,567", 99.96: "100.0", 1000: "1,000", 12.34: "12.3", 0.123: "0.12",
	} {
		if got := number(x); got != want {
			t.Errorf("%v is %s, want %s", x, got, want)
		}
	}
}

func TestAt(t *testing.T) {
	var all []time.Duration
	for n := range 200 {
		all = append(all, time.Duration(200-n))
	}
	if at(nil, 50) != 0 || at(all, 50) != 100 || at(all, 99) != 198 || at(all, 100) != 200 {
		t.Errorf("%d, %d, %d", at(all, 50), at(all, 99), at(all, 100))
	}
}

// A shell is the driver.
func TestSession(t *testing.T) {
	s, err := begin(t.Context(), t.TempDir(), "sh", "-c",
		`echo ready; read a; read b; echo "drop 7"; echo "fill 1 2"; read c; echo add; read d`)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Kill()
	answers, err := s.ask("fill 5", "drop 3")
	if err != nil || len(answers["fill"]) != 2 || answers["fill"][1] != 2 ||
		len(answers["drop"]) != 1 {
		t.Errorf("%v, %v", answers, err)
	}
	if took, err := s.one("add 1"); err == nil {
		t.Errorf("an answer without a figure is %v", took)
	}
	if answers, err := s.ask("close"); err == nil {
		t.Errorf("a driver that has ended answers %v", answers)
	}
	if _, err := begin(context.Background(), t.TempDir(), "false"); err == nil {
		t.Error("a driver that fails has started")
	}
}

func TestDNSAddr(t *testing.T) {
	for line, want := range map[string]string{
		"ready agent members=127.0.0.1:1 dns=127.0.0.1:53": "127.0.0.1:53", "ready": "", "": "",
	} {
		if got := dnsAddr(line); got != want {
			t.Errorf("%q has %q", line, got)
		}
	}
}
