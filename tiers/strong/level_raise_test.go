package strong

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// bootstrapWithCheck starts a cluster of three members below OldestLevel, and returns the one that
// Raft elects.
func bootstrapWithCheck(t *testing.T, check func() (bool, error)) (*cluster, *member) {
	c := tunedCluster(t, 3, func(cfg *Config) {
		cfg.CheckRaise = func(_ context.Context, voters map[string]string) (bool, error) {
			if len(voters) != 2 || voters[cfg.Name] != "" {
				t.Errorf("CheckRaise at %s received %v, want the other two voters", cfg.Name, voters)
			}
			return check()
		}
	})
	var servers []Server
	for _, m := range c.members {
		servers = append(servers, Server{Name: m.name, Address: m.tier.cfg.Advertise, Voter: true})
	}
	first := c.members[0]
	if err := first.tier.Bootstrap(servers); err != nil {
		t.Fatal(err)
	}
	return c, first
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

func TestLeaderProposesNothingUntilRaiseIsAllowed(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var allowed atomic.Bool
		c, first := bootstrapWithCheck(t, func() (bool, error) { return allowed.Load(), nil })
		until(t, "Raft elects a leader", time.Minute, first.tier.isLeader)
		if err := first.tier.SetSettings([]byte("early"), nil); err == nil {
			t.Error("SetSettings before the raise succeeded, want an error")
		}
		if n := commandsIn(t, first); n > 0 {
			t.Errorf("the log has %d commands before the raise, want none", n)
		}

		allowed.Store(true)
		c.ready(first)
		first.do(t, 0, create("/after", "", tiers.Persistent))
		if got := first.tier.Level(); got != OldestLevel {
			t.Errorf("Level() = %d, want %d", got, OldestLevel)
		}
	})
}

func TestMemberForwardsNoWriteBelowOldestLevel(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c, leader := bootstrapWithCheck(t, func() (bool, error) { return false, nil })
		until(t, "Raft elects a leader", time.Minute, leader.tier.isLeader)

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

func TestLeaderHaltsIfRaiseIsRefused(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		errRefused := errors.New("refused")
		_, first := bootstrapWithCheck(t, func() (bool, error) { return false, errRefused })
		until(t, "the leader halts", time.Minute, func() bool {
			return errors.Is(first.tier.DiskErr(), errRefused) && !first.tier.isLeader()
		})
		if n := commandsIn(t, first); n > 0 {
			t.Errorf("the log has %d commands, want none", n)
		}
	})
}
