package availability

import (
	"reflect"
	"testing"

	"github.com/strata-coord/strata/bench/report"
)

func TestSummarizeCountsComparedAndLostRows(t *testing.T) {
	dir := t.TempDir()
	slow := goodResult("crash-leader")
	slow.PauseMillis = 9000
	for system, results := range map[string][]result{
		strata:    {goodResult("healthy"), slow},
		zookeeper: {goodResult("healthy"), goodResult("crash-leader")},
		etcd:      {slow},
	} {
		for _, r := range results {
			if err := storeRuns(dir, system, r); err != nil {
				t.Fatal(err)
			}
		}
	}
	want := report.Availability{
		Compared: map[string]int{report.ZooKeeper: 2, report.Etcd: 1},
		Lost:     map[string][]string{report.ZooKeeper: {"crash-leader"}},
	}
	if got, err := Summarize(dir); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("Summarize = %+v, %v; want %+v", got, err, want)
	}
}
