package clustercmd

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
)

func TestRecoverDescribesAgeOfPreviousVotersData(t *testing.T) {
	asOf := time.Date(2026, 1, 2, 3, 0, 0, 0, time.UTC)
	const prefix = "no longer a voter; its data is from 2026-01-02T03:00:00Z, 2h0m0s ago, and "
	for _, c := range []struct {
		name  string
		found coord.Remains
		want  string
	}{
		{"recent", coord.Remains{Stopped: asOf.Add(time.Second)}, "1s older than its last stop"},
		{"leader's clock ahead", coord.Remains{Stopped: asOf.Add(-time.Second)}, "0s older than its last stop"},
		{"outdated", coord.Remains{Stopped: asOf.Add(time.Hour), Outdated: true},
			"1h0m0s older than its last stop: recovery requires --allow-outdated"},
		{"stop not recorded", coord.Remains{Outdated: true},
			"its last stop is unknown: recovery requires --allow-outdated"},
	} {
		c.found.AsOf = asOf
		if got := describeAge(&c.found, asOf.Add(2*time.Hour)); got != prefix+c.want {
			t.Errorf("%s: describeAge = %q, want %q", c.name, got, prefix+c.want)
		}
	}
}
