package strong

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faults"
)

// Retune randomizes the settings that may differ between members: timeouts and snapshot thresholds.
func (c *faultCluster) Retune(name string, r *rand.Rand) string {
	factor := []float64{0.5, 1, 2}[r.IntN(3)]
	threshold, trailing := uint64(50+r.IntN(1000)), uint64(10+r.IntN(500))
	m := c.member(name)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.override = func(cfg *Config) {
		if cfg.Heartbeat == 0 {
			cfg.Heartbeat = 200 * time.Millisecond
		}
		cfg.Heartbeat = time.Duration(factor * float64(cfg.Heartbeat))
		tune := cfg.tune
		cfg.tune = func(rc *raft.Config) {
			tune(rc)
			rc.SnapshotThreshold, rc.TrailingLogs = threshold, trailing
		}
	}
	return fmt.Sprintf(
		"%.1f heartbeats, a snapshot each %d entries and %d kept", factor, threshold, trailing,
	)
}

// withRetuning adds restarts with different settings to the schedules.
func withRetuning(mixed func(*rand.Rand) faults.Schedule) func(*rand.Rand) faults.Schedule {
	return func(r *rand.Rand) faults.Schedule {
		s := faults.Generate(r, faults.Options{})
		if mixed != nil {
			s = mixed(r)
		}
		for i := range s.Steps {
			if r.IntN(6) == 0 {
				s.Steps[i].Fault = faults.Retune{}
			}
		}
		return s
	}
}
