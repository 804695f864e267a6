package overload

import (
	"strings"
	"testing"
	"time"
)

func TestLimitIsLastStepThatSurvivedEveryRun(t *testing.T) {
	const firstStep, runs, latencyPerRequest = 60, 2, 10 * time.Millisecond
	for _, c := range []struct {
		name     string
		survived int // spikes before the harmful one
		harm     spikeResult
		want     string
	}{
		{"election in the first step", 1, spikeResult{elections: 1}, "lower -requests."},
		{"lock in a step's last run", 3, spikeResult{locksLost: 1}, "0.60 s."},
		{"registration in a step's first run", 4, spikeResult{registrationsLost: 1}, "0.80 s."},
		{"no harm", limitSteps * runs, spikeResult{}, "2.55 s; raise -requests to find its limit."},
	} {
		var out strings.Builder
		var spikes int
		err := searchLimit(&out, "Strata", firstStep, runs, func(inFlight int) (spikeResult, error) {
			spikes++
			if spikes > c.survived {
				return c.harm, nil
			}
			return spikeResult{application: time.Duration(inFlight) * latencyPerRequest}, nil
		})
		if err != nil {
			t.Fatalf("%s: searchLimit: %v", c.name, err)
		}
		if !strings.HasSuffix(out.String(), c.want+"\n") {
			t.Errorf("%s: searchLimit printed:%swant the ending %q", c.name, &out, c.want)
		}
	}
}
