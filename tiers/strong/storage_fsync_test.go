package strong

import (
	"testing"
	"time"
)

func TestFsyncLatencyTracksHistogramAndAverage(t *testing.T) {
	var l fsyncLatency
	l.observe(time.Minute) // beyond the last bucket
	for range 100 {
		l.observe(time.Millisecond)
	}
	l.observe(time.Millisecond + 1)
	histogram := l.histogram()
	for bound, want := range map[float64]uint64{0.0005: 0, 0.001: 100, 0.002: 101, 8.192: 101} {
		if got, ok := histogram[bound]; !ok || got != want {
			t.Errorf("bucket %v = %d, %v; want %d", bound, got, ok, want)
		}
	}
	if l.recent < time.Millisecond || l.recent > 2*time.Millisecond {
		t.Errorf("recent = %v, want about 1ms", l.recent)
	}
}
