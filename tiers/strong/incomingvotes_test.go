package strong

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// A member got its vote while another one was away. When the leader fails, these two are the
// majority.
func TestAVoterThatAnotherDoesNotKnow(t *testing.T) {
	onDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		leader := c.leads(t)
		others := c.others(leader)
		promoted, away := others[0], others[1]
		if err := leader.now().Demote(promoted.name); err != nil {
			t.Fatal(err)
		}
		until(
			t, "the other one knows of it", time.Minute,
			func() bool {
				return !slices.Contains(votersOf(away.now().configuration()), promoted.name)
			},
		)
		c.Kill(away.name, simdisk.TailKept)
		addr, _ := c.addr(promoted.name)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := leader.now().Add(
			ctx, Server{Name: promoted.name, Address: addr, Voter: true},
		); err != nil {
			t.Fatal(err)
		}
		c.Kill(leader.name, simdisk.TailKept)
		if err := c.Start(away.name); err != nil {
			t.Fatal(err)
		}
		if err := tiers.Sync(ctx, promoted.now(), "/"); err != nil {
			t.Errorf("no majority: %v", err)
		}
	})
}
