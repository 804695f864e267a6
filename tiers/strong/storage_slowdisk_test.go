package strong

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

const slowWrite = 300 * time.Millisecond

// slowDown makes each disk write take slowWrite, and returns the leader once the disks are idle.
func (c *faultCluster) slowDown(t *testing.T) *faultMember {
	leader := c.awaitLeader(t)
	for _, m := range c.members {
		m.write(t, "/"+m.name)
	}
	for _, m := range c.members {
		m.disk.Set(simdisk.Faults{Slow: slowWrite})
	}
	leader.write(t, "/slow")
	time.Sleep(2 * time.Second)
	return leader
}

func (m *faultMember) startWrite(t *testing.T, path string) {
	m.currentTier().Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{create(path, "", tiers.Persistent)}})
}

// The writes are the candidate's vote, the voter's vote, Raft's no-op and the first batch.
func TestFailoverTakesFourSequentialWrites(t *testing.T) {
	runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		leader := c.slowDown(t)
		c.Kill(leader.name, 0)
		const limit = 400*time.Millisecond + 4*slowWrite // including the detection
		begun := time.Now()
		_, err := tiers.Do(t.Context(), c.others(leader)[0].currentTier(), tiers.Txn{
			Ops: []tiers.Op{set("/slow", "y")}, Request: requestid.Epoch(5).Qualify(1),
		})
		if took := time.Since(begun); err != nil || took > limit {
			t.Errorf("write = %v after %v, want success within %v", err, took, limit)
		}
	})
}

func TestFailoverDuringLogWritesTakesOneElection(t *testing.T) {
	for busy, otherDisk := range map[string]time.Duration{"voter": slowWrite, "candidate": 2 * slowWrite} {
		runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
			leader := c.slowDown(t)
			want := leader.currentTier().currentTerm() + 1
			c.others(leader)[0].disk.Set(simdisk.Faults{Slow: 4 * slowWrite})
			c.others(leader)[1].disk.Set(simdisk.Faults{Slow: otherDisk})
			leader.startWrite(t, "/a")
			time.Sleep(slowWrite / 10)
			c.Kill(leader.name, 0)
			time.Sleep(20 * time.Second)
			if got := c.awaitLeader(t).currentTier().currentTerm(); got != want {
				t.Errorf("term with a busy %s = %d, want %d", busy, got, want)
			}
		})
	}
}

func TestCommitDoesNotWaitForNextSlowWrite(t *testing.T) {
	runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		leader := c.slowDown(t)
		for i := range 12 {
			m := c.members[i%3]
			time.AfterFunc(slowWrite/2, func() { leader.startWrite(t, fmt.Sprint("/next", i)) })
			if took := m.write(t, fmt.Sprint("/first", i)); took >= 2*slowWrite {
				t.Errorf("write at %s took %v, want less than %v", m.name, took, 2*slowWrite)
			}
			time.Sleep(2 * time.Second)
		}
	})
}

func TestDeposedLeaderWithHungDiskFailsRequestsEarly(t *testing.T) {
	runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		leader := c.awaitLeader(t)
		leader.write(t, "/a")
		time.Sleep(time.Second)
		leader.disk.Set(simdisk.Faults{Stall: true})
		defer leader.disk.Set(simdisk.Faults{})
		begun := time.Now()
		_, err := tiers.Do(t.Context(), leader.currentTier(), tiers.Txn{Ops: []tiers.Op{set("/a", "y")}})
		if took := time.Since(begun); !errors.Is(err, tiers.ErrUnknownOutcome) || took > 4*time.Second {
			t.Errorf("write = %v after %v, want an unknown outcome within 4s", err, took)
		}
	})
}

func TestFollowerBehindQuorumAppliesStoredEntries(t *testing.T) {
	runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		leader := c.awaitLeader(t)
		follower := c.others(leader)[0]
		leader.write(t, "/a")
		time.Sleep(time.Second)
		const fsync = 40 * time.Millisecond
		follower.disk.Set(simdisk.Faults{Slow: fsync})
		leader.write(t, "/b")
		tier := leader.currentTier()
		want := tier.commitIndex()
		time.Sleep(fsync / 4)
		// The follower learns of a later commit, but does not receive that entry.
		c.isolate(follower)
		later := *tier.notifier.last.Load()
		later.commitIndex++
		if err := follower.currentTier().notifier.handle(later.append(nil)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if got := follower.currentTier().applied.load(); got != want {
			t.Errorf("applied index = %d, want %d", got, want)
		}
	})
}

func TestVoteIsStoredWithTermOnlyForUpToDateCandidate(t *testing.T) {
	for missing := range uint64(2) {
		runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
			leader := c.slowDown(t)
			voter := c.others(leader)[0]
			leader.startWrite(t, "/uncommitted")
			time.Sleep(slowWrite / 2)
			c.isolate(voter)
			time.Sleep(slowWrite)
			tier := voter.currentTier()
			term := tier.currentTerm()
			voter.inject(t, &raft.RequestVoteRequest{
				ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader.name),
				Term: term + 1, LeadershipTransfer: true,
				LastLogTerm: term, LastLogIndex: tier.lastIndex() - missing,
			})
			voteTerm, _ := tier.stores.Stable.GetUint64([]byte(storage.VoteTermKey))
			if voted, want := voteTerm == term+1, missing == 0; voted != want {
				t.Errorf("vote for a candidate that lacks %d entries = %v, want %v", missing, voted, want)
			}
		})
	}
}

func TestNewLeaderChecksWritesAgainstUnappliedSeal(t *testing.T) {
	runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		leader := c.slowDown(t)
		old, next := leader.currentTier(), c.others(leader)[0].currentTier()
		go func() { _ = old.seals.gate.commit(tree.Sealing{Session: 9, Request: 2}) }()
		time.Sleep(slowWrite / 2)
		c.Kill(leader.name, 0)
		until(t, "a new leader is elected", 10*time.Second, next.isLeader)
		entry := &tree.Entry{Batches: []tree.Batch{{
			Txns: []tiers.Txn{{Session: 9, Request: requestid.Epoch(5).Qualify(2)}},
		}}}
		release, err := next.seals.gate.check(entry)
		if err != nil {
			t.Fatal(err)
		}
		release()
		if got := entry.Batches[0].Txns[0].Request; got != 2 {
			t.Errorf("request ID = %#x, want the sealed xid 2", got)
		}
	})
}

func TestHaltedMemberHidesVoteFromRaft(t *testing.T) {
	runWithSimDisks(t, 1, nil, func(t *testing.T, c *faultCluster) {
		tier, cause := c.awaitLeader(t).currentTier(), errors.New("the vote was not synced")
		tier.disk.Spoil(cause, "restart it")
		if vote, err := tier.guard.Get([]byte(storage.VoteCandidateKey)); !errors.Is(err, cause) {
			t.Errorf("Get() = %q, %v, want %v", vote, err, cause)
		}
	})
}
