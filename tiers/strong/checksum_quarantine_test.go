package strong

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/api/divergence"
	"github.com/strata-coord/strata/tiers"
)

func TestRestartedMemberComparesChecksumsBeforeItIsReady(t *testing.T) {
	runChecksumCluster(t, 3, func(t *testing.T, c *cluster, leader *member) {
		m := c.others(leader)[0]
		c.diverge([]*member{m}, set("/a", "wrong"))
		<-time.After(time.Millisecond)
		m.compactLog(t)
		if m.tier.DivergenceErr() != nil {
			t.Fatal("the member was quarantined before its restart")
		}
		c.stop(m)
		c.start(m)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := m.tier.Wait(ctx); !errors.Is(err, errDiverged) {
			t.Errorf("Wait = %v, want an error that reports the quarantine", err)
		}
	})
}

func TestUnresponsiveMemberDoesNotDelayStart(t *testing.T) {
	runChecksumCluster(t, 3, func(t *testing.T, c *cluster, leader *member) {
		m, silent := c.others(leader)[0], c.others(leader)[1]
		c.net.Partition([]string{silent.ip}, []string{m.ip, leader.ip})
		c.stop(m)
		c.start(m)
		until(t, "the member catches up", 5*time.Second, func() bool {
			_, known := m.tier.Freshness()
			return known
		})
		until(t, "the member is ready", 50*time.Millisecond,
			func() bool { return m.tier.CatchUpErr() == nil })
	})
}

// The leader has diverged from one follower while the other is down. Its snapshot would give the
// wrong data a majority, and the correct follower would be quarantined.
func TestLeaderWithDisputedChecksumSendsNoSnapshot(t *testing.T) {
	t.Parallel()
	t.Run("running", func(t *testing.T) { testConflictWithoutSnapshot(t, false) })
	t.Run("restarted", func(t *testing.T) { testConflictWithoutSnapshot(t, true) })
}

func testConflictWithoutSnapshot(t *testing.T, restart bool) {
	runChecksumCluster(t, 3, func(t *testing.T, c *cluster, leader *member) {
		correct, absent := c.others(leader)[0], c.others(leader)[1]
		c.stop(absent)
		c.diverge([]*member{leader}, set("/a", "wrong"))
		c.expectStates(divergence.Conflict, leader, correct)
		for range 100 {
			leader.do(t, 0, create("/n", "", tiers.PersistentSequential))
		}
		leader.compactLog(t)
		c.start(absent)
		if restart {
			c.stop(correct)
			c.stop(leader)
			c.start(leader)
			<-time.After(20 * time.Second)
			c.start(correct)
		}
		<-time.After(20 * time.Second)
		if err := correct.tier.DivergenceErr(); err != nil {
			t.Errorf("the correct member was quarantined: %v", err)
		}
	})
}

// A ReadIndex round that started before a quarantine may complete at any time after it.
func TestLateRoundLeavesQuarantinedMemberReadOnly(t *testing.T) {
	runChecksumCluster(t, 3, func(t *testing.T, c *cluster, leader *member) {
		tier := c.others(leader)[0].tier
		synctest.Wait()
		tier.mode.confirmed(tier.applied.load())
		tier.quarantine.begin(tier.applied.load())
		synctest.Wait()
		if !tier.ReadOnly() {
			t.Fatal("ReadOnly() = false after a round that preceded the quarantine, want true")
		}
		tier.fresh.caughtUp(time.Now().Add(time.Nanosecond))
		if !tier.ReadOnly() {
			t.Error("ReadOnly() = false after a round that followed the quarantine, want true")
		}
	})
}
