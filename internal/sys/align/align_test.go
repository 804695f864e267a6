package align_test

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

const ms = time.Millisecond

func TestUntilReturnsTimeToNextMultiple(t *testing.T) {
	faketime.Test(t, func(t *testing.T) { // fake time starts on a full second
		if got := align.Until(200 * ms); got != 200*ms {
			t.Errorf("Until on a multiple = %v, want a full period", got)
		}
		time.Sleep(230 * ms)
		if got := align.Until(200 * ms); got != 170*ms {
			t.Errorf("Until = %v, want 170ms", got)
		}
	})
}

func TestTickerFiresOnMultiplesOfPeriod(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		start := time.Now()
		time.Sleep(70 * ms)
		tick := align.NewTicker(200 * ms)
		expect := func(want time.Duration) {
			t.Helper()
			if got := (<-tick.C).Sub(start); got != want {
				t.Errorf("tick at %v, want %v", got, want)
			}
		}
		expect(200 * ms)
		expect(400 * ms)
		time.Sleep(730 * ms) // a slow receiver gets one old tick, and the phase is kept
		expect(600 * ms)
		expect(1200 * ms)
		tick.Stop()
		tick.Stop()
		select {
		case <-tick.C:
			t.Error("tick after Stop")
		case <-time.After(time.Second):
		}
	})
}
