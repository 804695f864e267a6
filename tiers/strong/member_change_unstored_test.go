package strong

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
)

// A leader that cannot store a membership change steps down. Raft on that member still uses the
// change until it receives a later configuration, so the next leader must recommit its own.
func TestUnstoredMembershipChangeIsOverwritten(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newFaultCluster(t, 1, 3, nil)
		defer c.stop()
		if err := c.form(t.Context()); err != nil {
			t.Fatal(err)
		}
		old := c.member(c.Leader())
		other := c.members[0]
		if other == old {
			other = c.members[1]
		}
		<-time.After(time.Second)
		old.disk.Set(simdisk.Faults{Stall: true})
		if err := old.currentTier().Demote(other.name); err == nil {
			t.Fatal("Demote on a leader with a stalled disk succeeded, want an error")
		}
		for c.Leader() == "" || c.Leader() == old.name {
			<-time.After(10 * time.Millisecond)
		}
		old.disk.Set(simdisk.Faults{})
		<-time.After(10 * time.Second)
		want := fmt.Sprint(c.member(c.Leader()).currentTier().Servers())
		for _, m := range c.members {
			if got := fmt.Sprint(m.currentTier().Servers()); got != want {
				t.Errorf("Servers() at %s = %s, want the leader's %s", m.name, got, want)
			}
		}
	})
}

// A promotion waits for the member to catch up. Another leader may fail to store a change in the
// meantime, so the recommit from before the wait is not enough.
func TestPromotionInLaterTermWaitsForRecommit(t *testing.T) {
	runSettled(t, 2, func(t *testing.T, c *cluster, leader *member) {
		other, members := c.others(leader)[0], leader.tier.members
		if err := leader.tier.Demote(other.name); err != nil {
			t.Fatal(err)
		}
		c.isolate(other)
		promoted := make(chan error, 1)
		go func() {
			promoted <- leader.tier.Add(t.Context(), Server{Name: other.name, Address: other.address(), Voter: true})
		}()
		synctest.Wait()

		errNoRecommit := errors.New("the configuration is not committed again")
		members.recommitLock <- struct{}{}
		members.confirm = func(raft.Server) error { return errNoRecommit }
		<-members.recommitLock
		term := leader.tier.currentTerm()
		leader.tell(t, other.raftHeartbeat(term+1))
		until(t, "the leader is elected again", time.Minute, func() bool {
			return leader.tier.leaderTerm() > term
		})
		c.net.Heal()
		if err := <-promoted; !errors.Is(err, errNoRecommit) {
			t.Errorf("Add = %v, want %v", err, errNoRecommit)
		}
	})
}
