package strong

import "testing"

func TestWatermarkRunsCallbacksWhenReached(t *testing.T) {
	var w watermark
	var ran []uint64
	for _, level := range []uint64{0, 3, 5, 4} {
		w.onReach(level, func() { ran = append(ran, level) })
	}
	if len(ran) != 1 {
		t.Errorf("callbacks run at level 0 = %v, want [0]", ran)
	}
	w.advance(4)
	w.advance(2)
	if len(ran) != 3 || w.load() != 4 {
		t.Errorf("level = %d with callbacks %v, want level 4 and 3 callbacks", w.load(), ran)
	}
	for level, want := range map[uint64]bool{4: true, 6: false} {
		got := false
		select {
		case <-w.reached(level):
			got = true
		default:
		}
		if got != want {
			t.Errorf("at level 4, reached(%d) is closed = %t, want %t", level, got, want)
		}
	}
}
