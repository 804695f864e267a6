package large

import (
	"testing"
	"time"
)

// A reader pauses little on an idle machine, and longer as the scheduling latency grows.
func TestReadThrottlingFollowsSchedulingLatency(t *testing.T) {
	const us = time.Microsecond
	for late, want := range map[time.Duration]time.Duration{
		-us: 0, 100 * us: 0, 700 * us: 8 * time.Millisecond, time.Second: maxPause,
	} {
		if got := pauseFor(late); got != want {
			t.Errorf("pauseFor(%v) = %v, want %v", late, got, want)
		}
	}
	withTree(t, func(t *testing.T, x *tree) { // fake time has no scheduling latency
		value := random(1, 5<<20)
		x.put(value)
		start := time.Now()
		x.wantValue(value)
		if took := time.Since(start); took == 0 || took > 30*time.Millisecond {
			t.Errorf("reading 5 MiB took %v, want more than 0 and at most 30ms", took)
		}
	})
}
