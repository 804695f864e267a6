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

func TestJitterEndsOnTenthsOfMean(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		seen := make(map[time.Duration]bool)
		for range 500 {
			time.Sleep(37 * time.Millisecond)
			d := align.Jitter(time.Second)
			if d < 500*time.Millisecond || d > 1500*time.Millisecond {
				t.Fatalf("Jitter(1s) = %v, want 500ms to 1.5s", d)
			}
			if end := time.Now().Add(d); !end.Equal(end.Truncate(100 * time.Millisecond)) {
				t.Fatalf("Jitter(1s) ends at %v, want a multiple of 100ms", end)
			}
			seen[d.Truncate(100*time.Millisecond)] = true
		}
		if len(seen) < 10 {
			t.Errorf("Jitter(1s) chose %d different tenths, want all 10", len(seen))
		}
	})
}

func TestBatchKeepsRangeAndMeanWithFewDistinctTimes(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const loops, earliest, window = 20_000, 750 * ms, 500 * ms
		start := time.Now()
		ends := make(map[time.Duration]bool)
		var sum time.Duration
		for range loops {
			time.Sleep(ms)
			delay := align.Batch(earliest, window)
			if delay < earliest || delay > earliest+window {
				t.Fatalf("Batch = %v, want from %v to %v", delay, earliest, earliest+window)
			}
			sum += delay
			ends[time.Since(start)+delay] = true
		}
		if got, want := sum/loops, earliest+window/2; (got - want).Abs() > 10*ms {
			t.Errorf("mean delay = %v, want %v", got, want)
		}
		if limit := 4 * int(time.Since(start)/window+1); len(ends) > limit || len(ends) < limit/2 {
			t.Errorf("distinct wake-ups = %d, want from %d to %d", len(ends), limit/2, limit)
		}
	})
}
