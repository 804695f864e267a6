package main

import (
	"fmt"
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
				planned[system+" "+s.name] = true
			}
		}
	}
	return planned
}

func TestPlansMeasureEveryRow(t *testing.T) {
	for mode, rows := range map[string][]report.Row{
		modeDefault: slices.Concat(report.DefaultRows(), report.LatencyRows()),
		modeCompare: slices.Concat(report.SummaryRows(), report.DiskRows()),
		modeFull:    report.AdditionalRows(),
	} {
		planned := plannedSamples(mustPlan(t, mode, options{}))
		for _, row := range rows {
			if !planned[report.Strata+" "+row.Workload] {
				t.Errorf("the %s plan does not measure %s", mode, row.Workload)
			}
			if mode == modeCompare && !planned[report.Baseline+" "+row.Workload] {
				t.Errorf("a comparison does not measure %s on the baseline", row.Workload)
			}
		}
	}
	planned := plannedSamples(mustPlan(t, modeFull, options{}))
	for _, row := range slices.Concat(report.DefaultRows(), report.AdditionalRows()) {
		for _, workload := range row.PeerWorkloads {
			if !planned[report.ZooKeeper+" "+workload] || !planned[report.Etcd+" "+workload] {
				t.Errorf("%s needs the results of both peers for %s", row.Workload, workload)
			}
		}
	}
	for _, f := range report.Floors() {
		if !planned[report.Machine+" "+f.Workload] || !planned[report.Strata+" "+f.StrataWorkload] {
			t.Errorf("%s or %s is not measured", f.Workload, f.StrataWorkload)
		}
	}
}

func TestComparisonCanSelectEveryRow(t *testing.T) {
	for _, row := range slices.Concat(report.DefaultRows(), report.AdditionalRows()) {
		planned := plannedSamples(mustPlan(t, modeCompare, options{only: row.Workload}))
		if !planned[report.Baseline+" "+row.Workload] || !planned[report.Strata+" "+row.Workload] {
			t.Errorf("compare -only %s does not measure it on both builds", row.Workload)
		}
	}
}

func TestDefaultPlanFitsItsBudgetWithoutSkipping(t *testing.T) {
	for _, mode := range []string{modeDefault, modeFull, modeQuick, modeCompare} {
		t.Logf("%s: %v", mode, mustPlan(t, mode, options{}).estimate())
	}
	p := mustPlan(t, modeDefault, options{})
	for _, g := range p.schedule() {
		t.Logf("%s, round %d: %v", g.name, g.round, g.estimate())
	}
	if d := p.estimate(); d > 29*time.Minute {
		t.Errorf("estimated duration = %v, want at most 29m", d)
	}
	if p.limit != 0 {
		t.Errorf("time limit = %v, want none", p.limit)
	}
}

func TestScheduleInterleavesRoundsBeforeOtherGroups(t *testing.T) {
	p := plan{rounds: 2, groups: []group{
		{name: "a", interleaved: true}, {name: "once", once: true}, {name: "b", interleaved: true},
		{name: "c"},
	}}
	var got []string
	for _, g := range p.schedule() {
		got = append(got, fmt.Sprint(g.name, g.round))
	}
	if want := []string{"a1", "b1", "a2", "b2", "once1", "c1", "c2"}; !slices.Equal(got, want) {
		t.Errorf("schedule = %v, want %v", got, want)
	}
}

// The runner keeps only one cluster between rounds.
func TestOnlyOneGroupReusesItsCluster(t *testing.T) {
	var reusing []string
	for _, g := range mustPlan(t, modeFull, options{}).groups {
		if slices.ContainsFunc(g.systems, g.reusesCluster) {
			reusing = append(reusing, g.name)
		}
	}
	if len(reusing) != 1 {
		t.Errorf("groups that reuse a cluster = %q, want one", reusing)
	}
}

func TestOnlySelectsWorkloads(t *testing.T) {
	for _, c := range []struct{ mode, only, want string }{
		{modeDefault, "lock", "lock-go lock-new-1x64 lock-new-64x1 lock-new-go lock-recipe wan-lock-readonly wan-lock-strong"},
		{modeFull, "idle-1,sigstop", "failover-sigstop idle-1"},
		{modeDefault, "million-restart", "million-catch-up million-memory million-restart"},
		{modeCompare, "get-64x32,lock-go", "agent-get-64x32 get-64x32 lock-go"},
		{modeDefault, "one client", "agent-get-1x1 agent-set-1x1 get-1x1 set-1x1"},
		{modeCompare, "connect,sigkill", "connect failover-sigkill"},
		{modeCompare, "16 clients", "disk10-set-16x1 disk2-set-16x1"},
		{modeCompare, "tls-set", "tls-set-1x1 tls-set-64x32"},
	} {
		p := mustPlan(t, c.mode, options{only: c.only})
		if got := strings.Join(workloadNames(p.groups), " "); got != c.want {
			t.Errorf("%s -only %s: got %q, want %q", c.mode, c.only, got, c.want)
		}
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
