package strong

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// One member is promoted while another is down. When the leader fails, these two must form a
// quorum, although the second does not know of the promotion.
func TestElectionSucceedsIfVoterMissedPromotion(t *testing.T) {
	runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		leader := c.awaitLeader(t)
		others := c.others(leader)
		promoted, away := others[0], others[1]
		if err := leader.currentTier().Demote(promoted.name); err != nil {
			t.Fatal(err)
		}
		until(
			t, "the other follower learns of the demotion", time.Minute,
			func() bool {
				return !slices.Contains(votersOf(away.currentTier().configuration()), promoted.name)
			},
		)
		c.Kill(away.name, simdisk.TailKept)
		addr, _ := c.addr(promoted.name)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := leader.currentTier().Add(
			ctx, Server{Name: promoted.name, Address: addr, Voter: true},
		); err != nil {
			t.Fatal(err)
		}
		c.Kill(leader.name, simdisk.TailKept)
		if err := c.Start(away.name); err != nil {
			t.Fatal(err)
		}
		if err := tiers.Sync(ctx, promoted.currentTier(), "/"); err != nil {
			t.Errorf("Sync at the promoted member = %v, want success", err)
		}
	})
}
