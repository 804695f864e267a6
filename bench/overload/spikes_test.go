package overload

import (
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/bench/discovery/driver/service"
)

func TestWriteLatencyExcludesFailuresAndWritesAfterTheSpike(t *testing.T) {
	end := time.Unix(100, 0)
	slow := service.Write{Began: end.Add(-time.Second), Took: 2 * time.Second}
	failed := service.Write{Began: slow.Began, Took: time.Millisecond, Failed: true}
	later := service.Write{Began: end.Add(time.Second), Took: time.Millisecond}
	for want, report := range map[string]service.Report{
		"2.00 s | 0 | 0 of 3 | 0 of 3":           {Writes: []service.Write{slow, later, later}},
		"2.00 s, 2 failed | 0 | 1 of 3 | 0 of 3": {Writes: []service.Write{failed, failed, slow}, LockLost: true},
		"none succeeded | 0 | 0 of 3 | 1 of 3":   {Writes: []service.Write{failed, later}, RegistrationLost: true},
	} {
		var r spikeResult
		r.addReports([]service.Report{report}, end)
		if got := strings.Join(r.cells()[1:], " | "); got != want {
			t.Errorf("cells of %+v = %q, want %q", report, got, want)
		}
	}
}
