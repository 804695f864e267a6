package main

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/bench/report"
)

func TestAgentRowsAlternateWithDirectRowsOfAllSystems(t *testing.T) {
	var got []string
	for _, c := range mustPlan(t, modeDefault, options{only: "one client"}).groups[0].contests()[0] {
		got = append(got, c.system+" "+c.name)
	}
	want := []string{"strata set-1x1", "strata agent-set-1x1", "zookeeper set-1x1", "etcd set-1x1"}
	if !slices.Equal(got, want) {
		t.Errorf("first contest = %q, want %q", got, want)
	}
}

func TestBurstsAlternateAndAddUpToOneSamplePerRound(t *testing.T) {
	s := step{name: "set", burst: time.Second, spec: load.Spec{Duration: 3 * time.Second}}
	r := &runner{progress: io.Discard, rates: make(map[string]float64)}
	var order string
	r.alternate(t.Context(), []contender{{s, "a"}, {s, "b"}}, 2,
		func(system string, burst step) (measured, error) {
			order += system
			if len(order) == 7 {
				return measured{}, errors.New("no leader")
			}
			latency := load.NewLatency()
			latency.Add(time.Duration(strings.Count(order, system)))
			text, err := latency.Encode()
			return measured{server: time.Second, Count: 10, Latency: text,
				Seconds: burst.spec.Duration.Seconds()}, err
		})
	if want := "abbaab" + "baaa"; order != want {
		t.Errorf("order of bursts = %s, want %s", order, want)
	}
	if len(r.samples) != 4 {
		t.Fatalf("samples = %+v, want one per system and round", r.samples)
	}
	first := r.samples[0]
	if first.Count != 30 || first.Seconds != 3 || first.Server != 3 {
		t.Errorf("first sample = %+v, want 30 operations, 3 s, and 3 s of CPU time", first)
	}
	if median, _ := first.Metric("p50"); median != 2e-9 {
		t.Errorf("median of 1, 2 and 3 ns = %v s, want 2 ns", median)
	}
	if i := slices.IndexFunc(r.samples, failed); i != 3 {
		t.Errorf("index of the failed sample = %d, want 3, which is round 2 of b", i)
	}
}

func TestComparisonUsesBurstsExceptForEmbeddedMembers(t *testing.T) {
	for _, g := range mustPlan(t, modeCompare, options{}).groups {
		if g.inBursts == g.embedded {
			t.Errorf("group %q: inBursts = %v, want %v", g.name, g.inBursts, !g.embedded)
		}
		if want := []string{report.Baseline, report.Strata}; !slices.Equal(g.systems, want) {
			t.Errorf("group %q: systems = %v, want %v", g.name, g.systems, want)
		}
	}
}
