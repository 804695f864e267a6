package strong

import (
	"testing"

	"github.com/hashicorp/raft"
)

// scriptedHistory feeds a raftChecker with the observations of three voters named a, b and c.
type scriptedHistory struct{ *raftChecker }

// store records a disk with the given term and a vote in it. Its log has the bootstrap
// configuration, followed by one entry for each of entryTerms.
func (h scriptedHistory) store(name string, term uint64, entryTerms ...uint64) {
	h.recordDisk(name, storedState{term: term, voteTerm: term, log: scriptedLog(entryTerms)})
}

// storeWithoutVote is like store, but keeps the member's earlier vote.
func (h scriptedHistory) storeWithoutVote(name string, term uint64, entryTerms ...uint64) {
	voteTerm := h.members[name].voteTerm
	h.recordDisk(name, storedState{term: term, voteTerm: voteTerm, log: scriptedLog(entryTerms)})
}

func scriptedLog(entryTerms []uint64) []*raft.Log {
	voters := raft.Configuration{Servers: []raft.Server{{ID: "a"}, {ID: "b"}, {ID: "c"}}}
	log := []*raft.Log{
		{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(voters)},
	}
	for i, term := range entryTerms {
		log = append(log, &raft.Log{Index: uint64(i + 2), Term: term})
	}
	return log
}

// newScriptedHistory returns a valid history: a leads term 2 with the vote of b, and has committed
// entry 2@2 on both. c has only the bootstrap configuration.
func newScriptedHistory() scriptedHistory {
	h := scriptedHistory{newRaftChecker([]string{"a", "b", "c"})}
	h.store("a", 2)
	h.store("b", 2)
	h.store("c", 1)
	h.recordVote("b", "a", 2, entryID{1, 1})
	h.store("a", 2, 2)
	h.store("b", 2, 2)
	h.recordApplied("a", 2, "state")
	return h
}

// elect makes b the leader of term 3 with the vote of c.
func (h scriptedHistory) elect() {
	h.store("b", 3, 2)
	h.store("c", 3)
	h.recordVote("c", "b", 3, entryID{2, 2})
	h.recordLeader("b", 3)
}

func TestRaftCheckerAcceptsValidHistory(t *testing.T) {
	h := newScriptedHistory()
	h.store("a", 2, 2, 2)
	h.elect()
	h.store("b", 3, 2, 3)
	h.store("c", 3, 2, 3)
	h.recordVote("c", "b", 3, entryID{2, 2}) // a repeated vote
	h.recordCommit("b", 3)
	h.store("a", 3, 2, 3) // replaces an uncommitted entry
	h.recordApplied("c", 2, "state")
	h.recordDisk("c", storedState{term: 3, voteTerm: 3, snapshot: entryID{3, 3}})
	if len(h.violations) > 0 {
		t.Errorf("violations = %v, want none", h.violations)
	}
}

// A request for a vote can arrive after its sender has won, and has replaced the voter's newer
// entries. The response can leave after the voter has appended further entries.
func TestRaftCheckerJudgesLateVoteByLogWhenItWasStored(t *testing.T) {
	h := newScriptedHistory()
	h.store("a", 2, 2, 2)
	h.elect()
	h.store("b", 3, 2, 3)
	h.storeWithoutVote("a", 3, 2, 2)
	h.storeWithoutVote("a", 3, 2)
	h.store("a", 3, 2)
	h.store("a", 3, 2, 3)
	h.recordVote("a", "b", 3, entryID{2, 2})
	if len(h.violations) > 0 {
		t.Errorf("violations = %v, want none", h.violations)
	}
}

func TestRaftCheckerRejectsViolations(t *testing.T) {
	for _, tc := range []struct {
		name    string
		want    property // the first violation
		history func(h scriptedHistory)
	}{
		{"stored term decreases", monotonicTerm, func(h scriptedHistory) { h.store("b", 1, 2) }},
		{"reported term decreases", monotonicTerm, func(h scriptedHistory) {
			voters := func() []string { return nil }
			h.recordStatus("b", raftStatus{term: 2, voters: voters})
			h.recordStatus("b", raftStatus{term: 1, voters: voters})
		}},
		{"second leader", electionSafety, func(h scriptedHistory) { h.recordLeader("b", 2) }},
		{"leader without votes", electionSafety, func(h scriptedHistory) {
			h.recordLeader("b", 3)
		}},
		{"second vote", singleVote, func(h scriptedHistory) {
			h.recordVote("b", "c", 2, entryID{2, 2})
		}},
		{"vote is not stored", durableVote, func(h scriptedHistory) {
			h.recordVote("c", "b", 3, entryID{2, 2})
		}},
		{"vote for a stale candidate", voteRestriction, func(h scriptedHistory) {
			h.store("b", 3, 2)
			h.recordVote("b", "c", 3, entryID{1, 1})
		}},
		{"first vote after the log has grown", voteRestriction, func(h scriptedHistory) {
			h.elect()
			h.store("b", 3, 2, 3)
			h.storeWithoutVote("a", 3, 2, 3)
			h.store("a", 3, 2, 3)
			h.recordVote("a", "c", 3, entryID{2, 2})
		}},
		{"leader lacks a committed entry", leaderCompleteness, func(h scriptedHistory) {
			h.store("b", 3, 2)
			h.recordVote("b", "c", 3, entryID{2, 2})
			h.recordLeader("c", 3)
		}},
		{"commit after a later election", leaderCompleteness, func(h scriptedHistory) {
			h.elect()
			h.store("a", 2, 2, 2)
			h.store("c", 3, 2, 2)
			h.recordCommit("a", 3)
		}},
		{"append in the successor's term", leaderOnlyAppend, func(h scriptedHistory) {
			h.elect()
			h.store("a", 3, 2, 3)
		}},
		{"entry has two contents", logMatching, func(h scriptedHistory) {
			h.recordEntries("a", []*raft.Log{{Index: 2, Term: 2, Data: []byte("other")}})
		}},
		{"entry has two predecessors", logMatching, func(h scriptedHistory) {
			h.store("a", 2, 2, 2)
			h.elect()
			h.store("b", 3, 2, 3, 3)
			h.store("c", 3, 2, 2, 3)
		}},
		{"conflicting commit", stateMachineSafety, func(h scriptedHistory) {
			h.store("a", 2, 2, 2)
			h.elect()
			h.store("b", 3, 2, 3)
			h.store("c", 3, 2, 3)
			h.recordCommit("b", 3)
			h.recordCommit("a", 3)
		}},
		{"different states", stateMachineSafety, func(h scriptedHistory) {
			h.recordApplied("b", 2, "other state")
		}},
		{"snapshot of an uncommitted entry", stateMachineSafety, func(h scriptedHistory) {
			h.recordDisk("c", storedState{term: 2, snapshot: entryID{3, 2}})
		}},
		{"commit without a quorum", durableCommit, func(h scriptedHistory) {
			h.store("a", 2, 2, 2)
			h.recordCommit("a", 3)
		}},
		{"committed entry is deleted", durableCommit, func(h scriptedHistory) { h.store("a", 2) }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			h := newScriptedHistory()
			tc.history(h)
			if len(h.violations) == 0 || h.violations[0].property != tc.want {
				t.Errorf("violations = %v, want %s first", h.violations, tc.want)
			}
		})
	}
}
