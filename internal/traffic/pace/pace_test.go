package pace

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestSamplerReturnsToFullRateAfterBurst(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var p Sampler
		for range 2 {
			for range 50_000 {
				if p.Next() > 0 {
					p.Chose(time.Now())
				}
			}
			if p.Every() == 1 {
				t.Fatal("every request of a burst is sampled")
			}
			time.Sleep(idleTimeout + time.Millisecond)
			if every, weight := p.Every(), p.Next(); every != 1 || weight != 1 {
				t.Errorf("after a burst, the interval is %d and the weight %d, want 1", every, weight)
			}
		}
	})
}
