package availability

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func goodResult(fault string) result {
	return result{Fault: fault,
		Writes: count{100, 100}, Reads: count{100, 100}, PauseMillis: 100, Recovered: true}
}

func TestDeficitsFollowStatedRule(t *testing.T) {
	for _, test := range []struct {
		change func(ours, theirs *result)
		want   string
	}{
		{func(r, _ *result) { r.Writes.N, r.Reads.N, r.PauseMillis, r.Elections = 98, 98, 600, 9 }, ""},
		{func(r, _ *result) { r.Writes.N, r.Reads.N, r.PauseMillis = 97, 97, 601 }, "writes reads pause"},
		{func(r, peer *result) { r.PauseMillis, peer.PauseMillis = 5000, 4000 }, ""},
		{func(r, peer *result) { r.PauseMillis, peer.PauseMillis = 5001, 4000 }, "pause"},
		{func(r, peer *result) { r.RejoinMillis, peer.RejoinMillis = 5001, 4000 }, "rejoin"},
		{func(r, peer *result) { r.ReadonlyReads, peer.ReadonlyReads = count{1, 2}, count{2, 2} }, "readonly reads"},
		{func(_, peer *result) { peer.ReadonlyReads = count{2, 2} }, ""},
		{func(r, _ *result) { r.LostSessions.N = 1 }, "sessions"},
		{func(r, _ *result) { r.LostLocks.N = 1 }, "locks"},
		{func(r, _ *result) { r.LostRegistrations.N = 1 }, "registrations"},
		{func(r, peer *result) { r.LostLocks.N, peer.LostLocks.N = 1, 1 }, ""},
		{func(r, _ *result) { r.Recovered = false }, "recovery"},
		{func(r, _ *result) { r.Failed = true }, "trial failed"},
	} {
		ours, theirs := goodResult(""), goodResult("")
		test.change(&ours, &theirs)
		results := table{strata: {"": {ours}}, zookeeper: {"": {theirs}}}
		reasons, _ := results.compare(fault{}, zookeeper)
		if got := strings.Join(reasons, " "); got != test.want {
			t.Errorf("compare(%+v, %+v) = %q, want %q", ours, theirs, got, test.want)
		}
	}
}

func TestPageCombinesLatestStoredResults(t *testing.T) {
	dir := t.TempDir()
	slow := goodResult("crash-leader")
	slow.PauseMillis = 9000
	for system, results := range map[string][]result{
		strata:    {goodResult("crash-leader"), goodResult("healthy"), slow},
		zookeeper: {goodResult("crash-leader"), goodResult("healthy"), goodResult("site-failure")},
		etcd:      {slow, {Fault: "healthy", Failed: true}},
	} {
		for _, r := range results {
			if err := storeRuns(dir, system, r); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := Run(t.Context(), []string{"-report", "-out", dir}, "", io.Discard); err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join(dir, pageName))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"Strata loses 1 of 2 compared rows to ZooKeeper.",
		"Strata loses 0 of 1 compared rows to etcd.",
		"The leader receives SIGKILL. | 20 s | **loses** (pause) | ok |",
		"control. | 20 s | ok | not compared |",
		"| not compared | not applicable |",
		"| `crash-leader` | Strata | 1 | 100.0% | 100.0% |  | 9.00 s |  | 0 | 0 | 0 | 0 | yes |",
		"**trial failed**",
	} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the page lacks %q:\n%s", want, page)
		}
	}
}

func TestPageSummarizesAllRunsOfRow(t *testing.T) {
	dir := t.TempDir()
	worse := goodResult("healthy")
	worse.Writes.N, worse.Recovered = 90, false
	err := storeRuns(dir, strata, goodResult("healthy"), worse, result{Fault: "healthy", Failed: true})
	if err != nil {
		t.Fatal(err)
	}
	results, err := loadResults(dir, strata)
	if err != nil {
		t.Fatal(err)
	}
	page := table{strata: results}.page()
	for _, want := range []string{
		"| `healthy` | Strata | 2 | 95.0% (90.0–100.0) | 100.0% |",
		"| **1 of 2** |",
		"| `healthy` | Strata | 1 | **trial failed** |",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q:\n%s", want, page)
		}
	}
}
