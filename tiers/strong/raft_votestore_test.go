package strong

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
	"github.com/strata-coord/strata/tiers/strong/internal/transport"
)

// voteRecord is the content of a stable store. The candidate is empty unless the member has voted
// in the stored term.
type voteRecord struct {
	term      uint64
	candidate string
}

func readVoteRecord(t *testing.T, s raft.StableStore) voteRecord {
	t.Helper()
	term, termErr := s.GetUint64([]byte(storage.TermKey))
	voteTerm, voteErr := s.GetUint64([]byte(storage.VoteTermKey))
	candidate, candidateErr := s.Get([]byte(storage.VoteCandidateKey))
	for _, err := range []error{termErr, voteErr, candidateErr} {
		if err != nil && !disk.IsNotFound(err) {
			t.Fatalf("read the stored vote: %v", err)
		}
	}
	if voteTerm != term {
		candidate = nil
	}
	return voteRecord{term, string(candidate)}
}

func (m *member) expectVote(t *testing.T, after string, want voteRecord) {
	t.Helper()
	if got := readVoteRecord(t, m.stores.Stable); got != want {
		t.Errorf("stored vote after %s = %+v, want %+v", after, got, want)
	}
}

// raftAddress returns the address under which votes for m are stored.
func (m *member) raftAddress() string { return string(transport.Qualify(m.name, m.address())) }

func (m *member) rpcHeader() raft.RPCHeader {
	return raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(m.name), Addr: []byte(m.address()),
	}
}

// voteRequest returns m's request for a vote in term, with a log that is ahead of all others.
func (m *member) voteRequest(term uint64) *raft.RequestVoteRequest {
	return &raft.RequestVoteRequest{
		RPCHeader: m.rpcHeader(), Term: term, LeadershipTransfer: true,
		LastLogTerm: term - 1, LastLogIndex: 1 << 20,
	}
}

// raftHeartbeat returns the heartbeat that m would send as the leader of term.
func (m *member) raftHeartbeat(term uint64) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{RPCHeader: m.rpcHeader(), Term: term}
}

// runWithIsolatedVoter runs f with a follower that receives only the RPCs that f delivers, and with
// the two other members.
func runWithIsolatedVoter(t *testing.T, f func(t *testing.T, c *cluster, voter, a, b *member)) {
	t.Helper()
	runSettled(t, 3, func(t *testing.T, c *cluster, leader *member) {
		followers := c.others(leader)
		c.isolate(followers[0])
		f(t, c, followers[0], leader, followers[1])
	})
}

func TestCandidateDoesNotVoteForRivalInItsTerm(t *testing.T) {
	runWithIsolatedVoter(t, func(t *testing.T, c *cluster, candidate, leader, rival *member) {
		term := candidate.tier.currentTerm() + 1
		own := voteRecord{term, candidate.raftAddress()}
		candidate.tell(t, &raft.TimeoutNowRequest{RPCHeader: leader.rpcHeader()})
		candidate.expectVote(t, "the start of its campaign", own)
		candidate.tell(t, rival.voteRequest(term))
		candidate.expectVote(t, "a rival's request", own)
		c.stop(candidate)
		c.start(candidate)
		candidate.tell(t, rival.voteRequest(term))
		candidate.expectVote(t, "a restart and a rival's request", own)
	})
}

// A vote that Raft stores by itself must not be mistaken for the candidate's own vote, whose second
// write is skipped.
func TestDefeatedCandidateStoresVoteInLaterTerm(t *testing.T) {
	runWithIsolatedVoter(t, func(t *testing.T, _ *cluster, candidate, leader, rival *member) {
		term := candidate.tier.currentTerm() + 2
		candidate.tell(t, &raft.TimeoutNowRequest{RPCHeader: leader.rpcHeader()})
		request := rival.voteRequest(term)
		request.LeadershipTransfer = false
		candidate.tell(t, request)
		candidate.expectVote(t, "a request in the next term", voteRecord{term, rival.raftAddress()})
	})
}

func TestCandidateDoesNotVoteForItselfBeforeItsJoinIndex(t *testing.T) {
	runWithIsolatedVoter(t, func(t *testing.T, c *cluster, candidate, leader, _ *member) {
		if err := candidate.tier.guard.setJoinIndex(candidate.tier.lastIndex() + 1); err != nil {
			t.Fatal(err)
		}
		for _, when := range []string{"a campaign", "a restart and a campaign"} {
			term := candidate.tier.currentTerm() + 1
			candidate.tell(t, &raft.TimeoutNowRequest{RPCHeader: leader.rpcHeader()})
			candidate.expectVote(t, when, voteRecord{term: term})
			c.stop(candidate)
			c.start(candidate)
		}
	})
}

func TestVoterVotesOncePerTerm(t *testing.T) {
	runWithIsolatedVoter(t, func(t *testing.T, c *cluster, voter, first, second *member) {
		term := voter.tier.currentTerm() + 1
		want := voteRecord{term, first.raftAddress()}
		voter.tell(t, first.voteRequest(term))
		voter.expectVote(t, "the first request", want)
		voter.tell(t, second.voteRequest(term))
		voter.expectVote(t, "a second candidate's request", want)
		c.stop(voter)
		c.start(voter)
		voter.tell(t, second.voteRequest(term))
		voter.expectVote(t, "a restart and a second candidate's request", want)
	})
}

func TestVoterComparesLastLogTermBeforeIndex(t *testing.T) {
	runWithIsolatedVoter(t, func(t *testing.T, _ *cluster, voter, leader, candidate *member) {
		// The voter's last entry is uncommitted, because rpcFilter already rejects a candidate that
		// lacks an applied entry.
		logTerm, last := voter.tier.currentTerm()+1, voter.tier.lastIndex()+1
		entries := leader.raftHeartbeat(logTerm)
		entries.PrevLogTerm, entries.PrevLogEntry = logTerm-1, last-1
		entries.Entries = []*raft.Log{{Index: last, Term: logTerm, Type: raft.LogNoop}}
		voter.tell(t, entries)
		term := logTerm + 1
		for _, test := range []struct {
			log         string
			term, index uint64
			granted     bool
		}{
			{"an older term and a shorter log", logTerm - 1, last - 1, false},
			{"an older term and the same length", logTerm - 1, last, false},
			{"an older term and a longer log", logTerm - 1, last + 1, false},
			{"the same term and a shorter log", logTerm, last - 1, false},
			{"the same log", logTerm, last, true},
			{"the same term and a longer log", logTerm, last + 1, true},
			{"a newer term and a shorter log", logTerm + 1, last - 1, true},
		} {
			term++
			request, want := candidate.voteRequest(term), voteRecord{term: term}
			request.LastLogTerm, request.LastLogIndex = test.term, test.index
			if test.granted {
				want.candidate = candidate.raftAddress()
			}
			voter.tell(t, request)
			voter.expectVote(t, "a request with "+test.log, want)
		}
	})
}

func TestVoterEntersLeadersTermWithoutVote(t *testing.T) {
	runWithIsolatedVoter(t, func(t *testing.T, _ *cluster, voter, leader, candidate *member) {
		term := voter.tier.currentTerm() + 1
		rejected := candidate.voteRequest(term) // the voter still follows a leader
		rejected.LeadershipTransfer = false
		voter.tell(t, rejected)
		voter.tell(t, leader.raftHeartbeat(term))
		voter.expectVote(t, "a rejected request and a heartbeat", voteRecord{term: term})

		voter.tell(t, candidate.voteRequest(term+1))
		voter.tell(t, leader.raftHeartbeat(term+2))
		voter.expectVote(t, "a heartbeat in the term after a vote", voteRecord{term: term + 2})
	})
}

// Until a leader has raised data of a feature level below 4, an operator can return to a release
// that reads only Raft's own keys. It would vote twice in a term if the vote were stored elsewhere.
func TestVoteIsReadableByPreviousReleaseBelowLevel4(t *testing.T) {
	for level := tree.FirstLevel; level <= NewestLevel; level++ {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			bolt, err := raftboltdb.New(raftboltdb.Options{
				Path: filepath.Join(t.TempDir(), "stable.db"), NoSync: true,
			})
			if err != nil {
				t.Fatal(err)
			}
			defer bolt.Close()
			faketime.Test(t, func(t *testing.T) {
				c := newCluster(t, 3)
				voter, candidate := c.members[1], c.members[2]
				c.stop(voter)
				voter.stores.Stable = storage.BoltStable{BoltStore: bolt}
				c.start(voter)
				c.isolate(voter) // no leader raises the level of its data
				if err := voter.tier.Bootstrap(c.voters()); err != nil {
					t.Fatal(err)
				}
				voter.tier.tree.Raise(level)
				want := voteRecord{voter.tier.currentTerm() + 1, candidate.raftAddress()}
				voter.tell(t, candidate.voteRequest(want.term))
				voter.expectVote(t, "a request", want)
				switch got := readVoteRecord(t, bolt); {
				case level < tree.Level4 && got != want:
					t.Errorf("vote in Raft's own keys = %+v, want %+v", got, want)
				case level >= tree.Level4 && got == want:
					t.Errorf("vote in Raft's own keys = %+v, want it in a single record", got)
				}
			})
		})
	}
}
