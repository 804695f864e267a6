package strong

import (
	"cmp"
	"strconv"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
	"github.com/strata-coord/strata/tiers/strong/internal/transport"
)

// voteStore is Raft's stable store. It stores a new term and the vote in that term with one write.
//
// Raft writes the term first and the vote afterwards, on the candidate and then on each voter.
// However, the vote is already known when the term is written:
//
//   - A candidate that raises its term votes for itself. Raft's own write of that vote is skipped.
//   - A member that enters the term of a vote request grants it if the candidate's log is up to
//     date. Raft then finds the vote, and responds as it does to a repeated request.
//
// No write is deferred, so the term and the vote are durable before Raft acts on them. A member
// cannot have voted in a term that it is only entering, and its log cannot grow during the check,
// which runs on Raft's main loop. In all other cases, only the term is stored and Raft decides.
type voteStore struct {
	disk.Stable

	engine  *engine
	request atomic.Pointer[raft.RequestVoteRequest] // see expect
	ownTerm uint64                                  // term of the last own vote; main loop only
}

// expect records a vote request that Raft is about to handle. It ignores requests that Raft's
// fallback timer has caused, because Raft can reject those without entering their term.
func (s *voteStore) expect(request raft.RequestVoteRequest) {
	if request.LeadershipTransfer {
		s.request.Store(&request)
	}
}

// SetUint64 implements raft.StableStore.
func (s *voteStore) SetUint64(key []byte, value uint64) error {
	e := s.engine
	if string(key) != storage.TermKey || !e.isRunning() {
		return s.Stable.SetUint64(key, value)
	}
	switch request := s.request.Load(); {
	case value == e.currentTerm():
		// Raft stores its term again whenever a leader or candidate becomes a follower.
	case e.raft.State() == raft.Candidate && !e.guard.replaying():
		s.ownTerm = value
		s.SetTerm(value, []byte(transport.Qualify(e.cfg.Name, e.cfg.Advertise)))
	case e.raft.State() == raft.Follower && request != nil && request.Term == value &&
		s.isUpToDate(request):
		s.SetTerm(value, request.Addr)
	default:
		s.SetTerm(value, nil)
	}
	return nil
}

// Set implements raft.StableStore.
func (s *voteStore) Set(key, value []byte) error {
	if string(key) == storage.VoteCandidateKey && s.ownTerm != 0 &&
		s.ownTerm == s.engine.currentTerm() {
		return s.Disk.Damage() // SetTerm has either stored the vote or halted the member
	}
	return s.Stable.Set(key, value)
}

// Get implements raft.StableStore. It hides the vote of a halted member, because Raft would grant
// it although SetTerm may have given up before it was durable.
func (s *voteStore) Get(key []byte) ([]byte, error) {
	if err := s.Disk.Damage(); err != nil && string(key) == storage.VoteCandidateKey {
		return nil, err
	}
	return s.Stable.Get(key)
}

// isUpToDate reports whether the candidate's log is at least as up to date as both this member's
// log and its snapshot (Raft paper, section 5.4.1).
func (s *voteStore) isUpToDate(request *raft.RequestVoteRequest) bool {
	stats := s.engine.raft.Stats()
	for _, last := range []string{"last_log", "last_snapshot"} {
		term, termErr := strconv.ParseUint(stats[last+"_term"], 10, 64)
		index, indexErr := strconv.ParseUint(stats[last+"_index"], 10, 64)
		order := cmp.Or(cmp.Compare(request.LastLogTerm, term), cmp.Compare(request.LastLogIndex, index))
		if termErr != nil || indexErr != nil || order < 0 {
			return false
		}
	}
	return true
}
