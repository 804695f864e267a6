package strong

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest"
)

// conformance returns a cluster constructor for tiertest. expose wraps each member's tier.
func conformance(
	shown func(*Tier) tiers.Tier, tune func(*Config),
) func(*testing.T, int) *tiertest.Cluster {
	return func(t *testing.T, n int) *tiertest.Cluster {
		c := tunedCluster(t, n, tune)
		h := &History{Room: 1 << 20, Rules: []HistoryRule{{Prefix: "/", Versions: 10}}}
		for _, m := range c.members {
			m.tier.BeginAt(NewestLevel, h)
		}
		c.form()
		x := &tiertest.Cluster{
			Partition: func() {
				var rest []string
				for _, m := range c.members[1:] {
					rest = append(rest, m.ip)
				}
				c.net.Partition([]string{c.members[0].ip}, rest)
			},
			Heal: c.net.Heal,
			Kill: func(i int) { c.net.Down(c.members[i].ip) },
		}
		for _, m := range c.members {
			x.Members = append(x.Members, tiertest.Member{Tier: shown(m.tier)})
		}
		return x
	}
}

func TestStrongTierConformsToTierContract(t *testing.T) {
	t.Parallel()
	tiertest.Run(t, tiertest.Harness{
		Members: 3, Bubble: faketime.Test, Histories: true,
		New: conformance(func(s *Tier) tiers.Tier { return s }, nil),
	})
}

// All guarantees, including session order, also hold when writes queue in the backlog.
func TestConformanceWithBacklog(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	tiertest.Run(t, tiertest.Harness{
		Members: 3, Bubble: faketime.Test, Histories: true,
		New: conformance(func(s *Tier) tiers.Tier { return s }, forceBacklog),
	})
}

// forceBacklog makes writes queue in the backlog, as they do when the log is overloaded.
func forceBacklog(c *Config) { c.narrowBacklog = true }
