package strong

import (
	"context"
	"errors"
	"testing"
	"time"
)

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
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if err := w.wait(ctx, 4); err != nil {
		t.Errorf("a level that is reached: %v", err)
	}
	if err := w.wait(ctx, 6); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("one that is not: %v", err)
	}
}
