package eventual

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestUnresponsiveSeedsDoNotDelayJoin(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		live := c.members[0].ip + ":7400"
		c.options = append(c.options, func(cfg *Config) {
			for i := range maxTries - 1 {
				cfg.Seeds = append(cfg.Seeds, fmt.Sprintf("10.0.1.%d:7400", i+1))
			}
			cfg.Vet = func(ctx context.Context, addr string) error {
				if addr != live {
					<-ctx.Done()
				}
				return ctx.Err()
			}
		})
		joiner := &member{name: "m2", ip: "10.0.0.2"}
		c.members = append(c.members, joiner)
		start := time.Now()
		c.start(joiner)
		c.until("m2 joins", func() bool { return len(joiner.tier.gossip.reachable()) == 1 })
		if took := time.Since(start); took >= peernet.MaxRoundTrip {
			t.Errorf("the join took %v, want less than %v", took, peernet.MaxRoundTrip)
		}
	})
}
