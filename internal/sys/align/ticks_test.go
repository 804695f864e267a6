package align_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestTicksEndWithTheContextOrTheLoop(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		start := time.Now()
		time.Sleep(300 * ms)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		var got []time.Duration
		for now := range align.Ticks(ctx, time.Second) {
			got = append(got, now.Sub(start))
		}
		if want := []time.Duration{time.Second, 2 * time.Second}; !slices.Equal(got, want) {
			t.Errorf("got ticks after %v, want %v", got, want)
		}

		for range align.Ticks(t.Context(), time.Second) {
			break
		}
		if got, want := time.Since(start), 3*time.Second; got != want {
			t.Errorf("the second loop ended after %v, want %v", got, want)
		}
	})
}
