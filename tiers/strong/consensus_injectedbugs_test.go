//go:build long

package strong

import (
	"flag"
	"testing"
	_ "unsafe" // for go:linkname

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// processHeartbeat is the handler that Raft offers to its transport, which Strata discards.
//
//go:linkname processHeartbeat github.com/hashicorp/raft.(*Raft).processHeartbeat
func processHeartbeat(*raft.Raft, raft.RPC)

// injectHeartbeatFastPath makes all members handle heartbeats outside Raft's main loop.
func injectHeartbeatFastPath(c *faultCluster) {
	onStart := c.onStart
	c.onStart = func(name string, tier *Tier) {
		onStart(name, tier)
		tier.transport.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
			processHeartbeat(tier.raft, rpc)
		})
	}
}

// termFirstStore writes the term of a vote before its candidate, as hashicorp/raft does.
type termFirstStore struct {
	raft.StableStore
	candidate []byte
}

func (s *termFirstStore) Set(key, value []byte) error {
	if string(key) != storage.VoteCandidateKey {
		return s.StableStore.Set(key, value)
	}
	s.candidate = value
	return nil
}

func (s *termFirstStore) SetUint64(key []byte, value uint64) error {
	err := s.StableStore.SetUint64(key, value)
	if err != nil || string(key) != storage.VoteTermKey {
		return err
	}
	return s.StableStore.Set([]byte(storage.VoteCandidateKey), s.candidate)
}

// injectTornVotes lets a crash pair the term of a vote with the previous candidate.
func injectTornVotes(c *faultCluster) {
	tune := c.tune
	c.tune = func(cfg *Config) {
		tune(cfg)
		wrapStable(cfg, func(s raft.StableStore) raft.StableStore {
			return &termFirstStore{StableStore: s}
		})
	}
}

var rareBugs = flag.Bool("consensus.rare", false,
	"also inject the bugs that take hundreds of seeds to find")

func TestConsensusFindsInjectedBugs(t *testing.T) {
	longtest.Require(t)
	for _, bug := range []struct {
		name   string
		inject func(*faultCluster)
		want   property
		seeds  uint64 // about ten times the mean number of seeds that it takes
	}{
		{"heartbeat lowers the term", injectHeartbeatFastPath, monotonicTerm, 500},
		{"append in the successor's term", injectHeartbeatFastPath, leaderOnlyAppend, 6000},
		{"torn vote", injectTornVotes, voteRestriction, 8000},
	} {
		t.Run(bug.name, func(t *testing.T) {
			if bug.seeds > 1000 && !*rareBugs {
				t.Skip("the search can take an hour: run .ci/explore, or pass -consensus.rare")
			}
			for seed := uint64(1); seed <= bug.seeds; seed++ {
				var result consensusResult
				t.Run("seed", func(t *testing.T) {
					result = runConsensusSeed(t, seed, faults.Timing{}, bug.inject)
				})
				if !violates(result.violations, bug.want) {
					continue
				}
				t.Logf("seed %d: %v", seed, result.violations)
				if clean := runConsensusSeed(t, seed, faults.Timing{}, nil); len(clean.violations) > 0 {
					t.Errorf("seed %d without the bug = %v, want no violation",
						seed, clean.violations)
				}
				return
			}
			t.Errorf("none of %d seeds violates %s, want at least one", bug.seeds, bug.want)
		})
	}
}
