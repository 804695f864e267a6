package align

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestBatchTimesDifferBetweenProcesses(t *testing.T) {
	defer func(own uint64) { phase = own }(phase)
	faketime.Test(t, func(t *testing.T) {
		phaseOf := make(map[time.Duration]uint64)
		for _, phase = range []uint64{1e6, 50e6} {
			for range 100 {
				delay := Batch(time.Second, time.Second)
				if other, seen := phaseOf[delay]; seen && other != phase {
					t.Fatalf("processes with the phases %d and %d both wake after %v", other, phase, delay)
				}
				phaseOf[delay] = phase
			}
		}
	})
}
