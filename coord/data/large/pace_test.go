package large

import (
	"testing"
	"time"
)

// A reader alone hardly rests, and leaves more to others the longer these wait for a processor.
func TestPace(t *testing.T) {
	const us = time.Microsecond
	for late, want := range map[time.Duration]time.Duration{
		-us: 0, 100 * us: 0, 700 * us: 8 * time.Millisecond, time.Second: maxPause,
	} {
		if got := pauseFor(late); got != want {
			t.Errorf("woken %v late it rests for %v, want %v", late, got, want)
		}
	}
	inTree(t, func(t *testing.T, x *tree) { // where everybody is woken in time
		value := random(1, 5<<20)
		x.put(value)
		begun := time.Now()
		x.wants(value)
		if took := time.Since(begun); took == 0 || took > 30*time.Millisecond {
			t.Errorf("5 MiB take %v", took)
		}
	})
}
