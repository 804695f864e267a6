package strong

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// electBelowOldestLevel starts a cluster of three members, and returns the leader that Raft elects.
// That leader starts its term, and so raises the feature level, only after a call of startTerm.
func electBelowOldestLevel(t *testing.T) (c *cluster, leader *member, startTerm func()) {
	c = tunedCluster(t, 3, nil)
	leader = c.members[0]
	synctest.Wait()
	gained := leader.tier.lead.gained // terms.run keeps waiting on this channel
	leader.tier.lead.gained = make(chan bool, 1)

	if err := leader.tier.Bootstrap(c.voters()); err != nil {
		t.Fatal(err)
	}
	until(t, "Raft elects a leader", time.Minute, leader.tier.isLeader)
	return c, leader, func() { gained <- true }
}

// commandsIn counts the entries in a member's log that the tree applies.
func commandsIn(t *testing.T, m *member) (n int) {
	for index := uint64(1); index <= m.tier.lastIndex(); index++ {
		var l raft.Log
		if err := m.tier.raftLog.GetLog(index, &l); err != nil {
			t.Fatal(err)
		}
		n += boolInt(l.Type == raft.LogCommand)
	}
	return n
}

func TestLeaderProposesNothingBeforeRaise(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c, first, startTerm := electBelowOldestLevel(t)
		if err := first.tier.SetSettings([]byte("early"), nil); err == nil {
			t.Error("SetSettings before the raise succeeded, want an error")
		}
		if n := commandsIn(t, first); n > 0 {
			t.Errorf("the log has %d commands before the raise, want none", n)
		}

		startTerm()
		c.ready(first)
		first.do(t, 0, create("/after", "", tiers.Persistent))
		if got := first.tier.Level(); got != OldestLevel {
			t.Errorf("Level() = %d, want %d", got, OldestLevel)
		}
	})
}

func TestMemberForwardsNoWriteBelowOldestLevel(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c, leader, _ := electBelowOldestLevel(t)

		// Act as a leader of an earlier release, which registers members without a raise.
		follower := c.members[1]
		registration := &tree.Registration{Name: follower.name, Identity: follower.tier.cfg.Identity}
		for _, e := range []*tree.Entry{
			{TermStart: &tree.TermStart{Member: leader.name}, Key: []byte("key")}, {Register: registration},
		} {
			b, err := encode(e, 0)
			if err == nil {
				err = leader.tier.await(leader.tier.appendEntry(b))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		until(t, "the follower is registered", time.Minute, func() bool {
			_, _, ok := follower.tier.Number()
			return ok
		})

		txn := tiers.Txn{Ops: []tiers.Op{create("/early", "", tiers.Persistent)}}
		_, err := tiers.Do(t.Context(), follower.tier, txn)
		if !errors.Is(err, tiers.ErrUnavailable) || errors.Is(err, tiers.ErrUnknownOutcome) {
			t.Errorf("write at feature level 0 = %v, want ErrUnavailable without being sent", err)
		}
	})
}
