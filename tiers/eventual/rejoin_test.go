package eventual

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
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

func TestExpectedMembersRejoinAfterTheyAreForgotten(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const age, path = 5 * time.Minute, "/services/a"
		c := newCluster(t, 2, func(cfg *Config) {
			cfg.Seeds, cfg.TombstoneAge = nil, age
			cfg.Expected = func() map[string]string {
				return map[string]string{"m1": "10.0.0.1:7400", "m2": "10.0.0.2:7400"}
			}
		})
		a, b := c.members[0], c.members[1]
		c.net.Partition([]string{a.ip}, []string{b.ip})
		<-time.After(age)
		c.until("the members have forgotten each other", func() bool {
			return len(a.tier.Members()) == 1 && len(b.tier.Members()) == 1
		})

		// An expected member that is absent retains no tombstone.
		a.do(t, 0, create(path, tiers.Persistent))
		a.do(t, 0, remove(path))
		c.until("m1 has dropped the tombstone", func() bool { return a.tier.Stats().Tombstones == 0 })

		a.do(t, 0, create(path, tiers.Persistent))
		c.net.Heal()
		c.until("m2 has the write of m1", func() bool { return b.has(t, path) })
	})
}

func TestOnlyAbsentExpectedMembersAreTried(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const configured = "10.0.1.2:7400" // where m2 ran when it was added
		var removed atomic.Bool
		c := newCluster(t, 2, func(cfg *Config) {
			if cfg.Name == "m1" {
				cfg.Seeds = nil
			}
			cfg.Expected = func() map[string]string {
				if removed.Load() {
					return nil
				}
				return map[string]string{"m1": "10.0.1.1:7400", "m2": configured}
			}
		})
		a, b := c.members[0], c.members[1]
		expectTried := func(state string, want ...string) {
			t.Helper()
			got := a.tier.gossip.joinCandidates()
			slices.Sort(got)
			if !slices.Equal(got, want) {
				t.Errorf("joinCandidates() while m2 is %s = %v, want %v", state, got, want)
			}
		}
		expectTried("alive")

		last := b.tier.Addr()
		c.stop(b)
		c.until("m2 is dead", func() bool { return a.memberInfo("m2").State == Dead })
		a.tier.Forget("m2")
		expectTried("forgotten", last, configured)

		removed.Store(true)
		expectTried("removed")
		a.tier.gossip.mu.Lock()
		defer a.tier.gossip.mu.Unlock()
		if got := a.tier.gossip.lastAddrs; len(got) > 0 {
			t.Errorf("retained addresses = %v, want none", got)
		}
	})
}
