package main

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/bench/report"
)

func mustPlan(t *testing.T, mode string, o options) plan {
	t.Helper()
	p, err := newPlan(mode, o)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// plannedSamples returns the set of "system workload" pairs that a plan measures.
func plannedSamples(p plan) map[string]bool {
	planned := make(map[string]bool)
	for _, g := range p.groups {
		for _, system := range g.systems {
			for _, s := range g.steps(system) {
				for _, name := range s.sampleNames() {
					planned[strings.Replace(system, embedded, report.Strata, 1)+" "+name] = true
				}
			}
		}
	}
	return planned
}

func TestPlansMeasureEveryRow(t *testing.T) {
	for mode, rows := range map[string][]report.Row{
		modeDefault: slices.Concat(report.SummaryRows(), report.LatencyRows(),
			report.LargeTreeRows(), report.WANRows()),
		modeFull: report.AdditionalRows(),
	} {
		planned := plannedSamples(mustPlan(t, mode, options{}))
		for _, row := range rows {
			if !planned[report.Strata+" "+row.Workload] {
				t.Errorf("the %s plan does not measure %s", mode, row.Workload)
			}
			peer := row.Target.Peer
			if peer != "" && !planned[peer+" "+cmp.Or(row.PeerWorkload, row.Workload)] {
				t.Errorf("the target of %s needs a result from %s", row.Workload, peer)
			}
		}
	}
	planned := plannedSamples(mustPlan(t, modeFull, options{}))
	for _, f := range report.Floors() {
		if !planned[report.Machine+" "+f.Workload] || !planned[report.Strata+" "+f.StrataWorkload] {
			t.Errorf("%s or %s is not measured", f.Workload, f.StrataWorkload)
		}
	}
}

func TestPlanEstimatesStayWithinTimeLimits(t *testing.T) {
	p := mustPlan(t, modeDefault, options{})
	t.Logf("default %v, full %v, quick %v", p.estimate(),
		mustPlan(t, modeFull, options{}).estimate(), mustPlan(t, modeQuick, options{}).estimate())
	if p.rounds != 3 || p.estimate() > p.limit || p.limit > 12*time.Minute {
		t.Errorf("%d rounds take %v with a limit of %v, want 3 rounds within a limit of at most 12m", p.rounds, p.estimate(), p.limit)
	}
	g := mustPlan(t, modeCompare, options{}).groups[0]
	if d := g.estimate(report.Baseline); d > 25*time.Second {
		t.Errorf("a comparison takes %v per round and binary, want at most 25s", d)
	}
}

func TestOnlySelectsWorkloads(t *testing.T) {
	for _, c := range []struct{ mode, only, want string }{
		{modeDefault, "lock", "lock-go lock-recipe wan-lock-readonly wan-lock-strong"},
		{modeFull, "idle-1,sigstop", "failover-sigstop idle-1"},
		{modeDefault, "million-restart", "million-catch-up million-memory million-restart"},
		{modeCompare, "64x32", "get-64x32 set-64x32"},
		{modeCompare, "tls-set", "tls-set-1x1 tls-set-64x32"},
	} {
		p := mustPlan(t, c.mode, options{only: c.only})
		if got := strings.Join(workloadNames(p.groups), " "); got != c.want {
			t.Errorf("%s -only %s: got %q, want %q", c.mode, c.only, got, c.want)
		}
	}
	if _, err := newPlan(modeCompare, options{only: "lock-go"}); err == nil {
		t.Error("compare accepts a workload that does not use the baseline binary")
	}
}

func TestSystemOrderAlternatesBetweenRounds(t *testing.T) {
	g := mustPlan(t, modeCompare, options{}).groups[0]
	got := slices.Concat(g.order(1), g.order(2), g.order(3))
	const a, b = report.Baseline, report.Strata
	if !slices.Equal(got, []string{a, b, b, a, a, b}) {
		t.Errorf("order of three rounds = %v, want it reversed in each round", got)
	}
}
