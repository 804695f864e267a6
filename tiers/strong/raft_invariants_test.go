package strong

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// inject delivers a Raft RPC to m as if it came from the network.
func (m *faultMember) inject(t *testing.T, command any) {
	t.Helper()
	if err := m.currentTier().transport.Tell(t.Context(), command); err != nil {
		t.Fatal(err)
	}
}

// termWriteHook calls during in the middle of each write of the Raft term. Like bbolt, it commits
// one write at a time.
type termWriteHook struct {
	raft.StableStore
	turn   chan struct{}
	during func(term uint64)
}

func (s termWriteHook) SetUint64(key []byte, value uint64) error {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	if string(key) == storage.TermKey {
		s.during(value)
	}
	return s.StableStore.SetUint64(key, value)
}

// A voter has missed an election. While it stores the term of a second one, a heartbeat arrives
// from the winner of the first (hashicorp/raft 695).
func TestHeartbeatDuringTermWriteDoesNotLowerTerm(t *testing.T) {
	var mu sync.Mutex
	var during func(member string, term uint64)
	tune := func(c *Config) {
		open := c.Stores
		c.Stores = func() (*Stores, error) {
			s, err := open()
			s.Stable = termWriteHook{s.Stable, make(chan struct{}, 1), func(term uint64) {
				mu.Lock()
				f := during
				mu.Unlock()
				if f != nil {
					f(c.Name, term)
				}
			}}
			return s, err
		}
	}
	runWithSimDisks(t, 3, tune, func(t *testing.T, c *faultCluster) {
		first := c.awaitLeader(t)
		leader, voter := c.others(first)[0], c.others(first)[1]
		c.net.Partition([]string{voter.ip}, []string{first.ip, leader.ip})
		leader.write(t, "/a")
		if err := first.currentTier().HandoverTo(t.Context(), []string{leader.name}); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Second)
		higher := leader.currentTier().raft.CurrentTerm() + 1
		mu.Lock()
		during = func(member string, term uint64) {
			if member == voter.name && term == higher {
				c.net.Heal()
				<-time.After(2 * time.Second)
			}
		}
		mu.Unlock()
		voter.inject(t, &raft.RequestVoteRequest{
			ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(first.name),
			Term: higher, LeadershipTransfer: true,
		})
		for range 1000 {
			if term, err := voter.currentTier().raft.CurrentTerm(), voter.currentTier().DiskErr(); term < higher || errors.Is(err, disk.ErrInvariant) {
				t.Fatalf("the voter is in term %d with disk error %v, want at least term %d", term,
					err, higher)
			}
			<-time.After(time.Millisecond)
		}
		mu.Lock()
		during = nil
		mu.Unlock()
		voter.write(t, "/b")
	})
}

func TestMemberHaltsInsteadOfTruncatingAppliedEntries(t *testing.T) {
	for _, restart := range []bool{false, true} {
		runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
			leader := c.awaitLeader(t)
			victim := c.others(leader)[0]
			victim.write(t, "/a")
			<-time.After(time.Second) // the applied index is saved
			c.net.Partition([]string{victim.ip}, []string{leader.ip, c.others(leader)[1].ip})
			index, term := victim.currentTier().applied.load(), victim.currentTier().raft.CurrentTerm()
			if restart {
				c.Stop(victim.name)
				if err := c.Start(victim.name); err != nil {
					t.Fatal(err)
				}
				until(t, "the restart", 5*time.Second,
					func() bool { return victim.currentTier() != nil })
			}
			_ = victim.currentTier().transport.Tell(t.Context(), &raft.AppendEntriesRequest{
				ProtocolVersion: raft.ProtocolVersionMax,
				Term:            term + 1, PrevLogEntry: index - 1, PrevLogTerm: term,
				Entries: []*raft.Log{{Index: index, Term: term + 1, Type: raft.LogNoop}},
			})
			if err := victim.currentTier().DiskErr(); !errors.Is(err, disk.ErrInvariant) {
				t.Errorf("restart = %v: DiskErr() = %v, want ErrInvariant", restart, err)
			}
			if !victim.currentTier().rpcFilter.hasEntry(index, term) {
				t.Errorf("restart = %v: entry %d was replaced", restart, index)
			}
			c.net.Heal()
			synctest.Wait()
			if err := tiers.Sync(t.Context(), victim.currentTier(), "/"); !errors.Is(err,
				disk.ErrInvariant) {
				t.Errorf("restart = %v: Sync = %v, want an error that names the violation", restart,
					err)
			}
			if _, err := victim.currentTier().ReadLocal(tiers.Query{Path: "/a",
				Want: tiers.WantData}); !errors.Is(err, disk.ErrInvariant) {
				t.Errorf("restart = %v: ReadLocal = %v, want an error that names the violation",
					restart, err)
			}
			leader.write(t, "/b")
		})
	}
}
