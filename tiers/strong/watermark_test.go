package strong

import "testing"

func TestWatermark(t *testing.T) {
	var w watermark
	var ran []uint64
	for _, level := range []uint64{0, 3, 5, 4} {
		w.onReach(level, func() { ran = append(ran, level) })
	}
	if len(ran) != 1 {
		t.Errorf("at level 0, %v have run", ran)
	}
	w.advance(4)
	w.advance(2)
	if len(ran) != 3 || w.load() != 4 {
		t.Errorf("at level %d, %v have run", w.load(), ran)
	}
	for level, want := range map[uint64]bool{4: true, 6: false} {
		got := false
		select {
		case <-w.reached(level):
			got = true
		default:
		}
		if got != want {
			t.Errorf("at level 4, reached(%d) is closed: %t", level, got)
		}
	}
}
