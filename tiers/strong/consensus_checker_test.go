package strong

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"github.com/hashicorp/raft"
)

// property names a guarantee that TestConsensus checks. All but convergence are safety properties.
type property string

const (
	electionSafety     property = "election safety"
	logMatching        property = "log matching"
	leaderCompleteness property = "leader completeness"
	stateMachineSafety property = "state machine safety"
	monotonicTerm      property = "monotonic term"
	singleVote         property = "one vote per term"
	durableVote        property = "durable vote"
	voteRestriction    property = "vote restriction"
	leaderOnlyAppend   property = "leader-only append"
	durableCommit      property = "durable commit"
	acknowledgedWrites property = "acknowledged writes"
	savedStateReads    property = "reads of a saved state"
	convergence        property = "convergence"
	noHalt             property = "no halt"
	noLeak             property = "no goroutine leak"
	wireFormat         property = "wire format"
)

// violation is a failed check.
type violation struct {
	property property
	detail   string
}

func (v violation) String() string { return fmt.Sprintf("%s: %s", v.property, v.detail) }

func violates(violations []violation, p property) bool {
	return slices.ContainsFunc(violations, func(v violation) bool { return v.property == p })
}

// entryID identifies a log entry. As the last entry of a log, it identifies the whole log.
type entryID struct{ index, term uint64 }

func idOfEntry(l *raft.Log) entryID { return entryID{l.Index, l.Term} }

func (e entryID) String() string { return fmt.Sprintf("%d@%d", e.index, e.term) }

// olderThan reports whether a log that ends at e is less up to date than one that ends at other.
func (e entryID) olderThan(other entryID) bool {
	return e.term < other.term || e.term == other.term && e.index < other.index
}

// knownEntry is a log entry that some member has sent or stored.
type knownEntry struct {
	kind     raft.LogType
	data     []byte
	prevTerm uint64 // term of the preceding entry; 0 until a member stores the entry
}

// storedState is the Raft state on a member's disk.
type storedState struct {
	term, voteTerm uint64
	log            []*raft.Log // valid only during recordDisk
	snapshot       entryID
}

// raftStatus is the volatile state of a running member.
type raftStatus struct {
	leader                  bool
	term, commit, lastIndex uint64
	voters                  func() []string // returns the voters of the member's configuration
}

// memberState is the checker's model of one member.
type memberState struct {
	status raftStatus // zero while the member is down

	term, voteTerm uint64
	log            []entryID
	snapshot       entryID
	failedFrom     uint64 // first index of the last append, if it was stored but reported an error

	lastAtVote map[uint64]entryID // the last entry at the time when each term's vote was stored
	votes      map[uint64]string  // the candidate that received the vote of each term
	committed  entryID            // the newest entry that the member has committed, in any process
}

// entryAt returns the stored entry at index. It fails for an entry that a snapshot has replaced,
// except for the snapshot's last one.
func (m *memberState) entryAt(index uint64) (entryID, bool) {
	if index <= m.snapshot.index {
		return m.snapshot, index == m.snapshot.index
	}
	if len(m.log) == 0 || index < m.log[0].index || index > m.log[len(m.log)-1].index {
		return entryID{}, false
	}
	return m.log[index-m.log[0].index], true
}

// stores reports whether the committed entry e is in the member's log or snapshot.
func (m *memberState) stores(e entryID) bool {
	got, _ := m.entryAt(e.index)
	return e.index < m.snapshot.index || got == e
}

// lastEntry returns the end of the member's log. It excludes the entries that a failed or abandoned
// write left on the disk, because the member never acknowledged them.
func (m *memberState) lastEntry() entryID {
	limit := uint64(math.MaxUint64)
	if m.status.voters != nil {
		limit = m.status.lastIndex
		if m.failedFrom != 0 { // Raft's last index is outdated if a truncation preceded the failure
			limit = min(limit, m.failedFrom-1)
		}
	}
	for _, e := range slices.Backward(m.log) {
		if e.index <= limit && (e.index >= m.snapshot.index || m.snapshot.index > limit) {
			return e
		}
	}
	return m.snapshot
}

// electedLeader is the leader of a term and the end of its log when it was elected.
type electedLeader struct {
	name string
	last entryID
}

// committedEntry is a committed entry and an upper bound of the term that committed it.
type committedEntry struct {
	entryID
	inTerm uint64
}

// raftChecker checks Raft's safety properties (figure 3 of the Raft paper) on a sequence of
// observations, and keeps the first violation of each property. It is not safe for concurrent
// use.
//
// Each entry is linked to its predecessor, so all logs form one tree. Log matching holds as long as
// no entry has two predecessors or two contents, and the other checks rely on that.
type raftChecker struct {
	members    map[string]*memberState
	entries    map[entryID]*knownEntry
	leaders    map[uint64]electedLeader // by term
	committed  []committedEntry         // by index; element 0 is the empty log
	states     map[uint64]string        // digest of the state machine, by applied index
	violations []violation
}

func newRaftChecker(names []string) *raftChecker {
	c := &raftChecker{
		members: make(map[string]*memberState), entries: make(map[entryID]*knownEntry),
		leaders: make(map[uint64]electedLeader), committed: make([]committedEntry, 1),
		states: make(map[uint64]string),
	}
	for _, name := range names {
		c.members[name] = &memberState{
			lastAtVote: make(map[uint64]entryID), votes: make(map[uint64]string),
		}
	}
	return c
}

func (c *raftChecker) failf(p property, format string, args ...any) {
	if !violates(c.violations, p) {
		c.violations = append(c.violations, violation{p, fmt.Sprintf(format, args...)})
	}
}

func (c *raftChecker) lastCommitted() committedEntry { return c.committed[len(c.committed)-1] }

// predecessor returns the entry before e.
func (c *raftChecker) predecessor(e entryID) entryID {
	if known := c.entries[e]; known != nil {
		return entryID{e.index - 1, known.prevTerm}
	}
	return entryID{index: e.index - 1}
}

// contains reports whether the log that ends at last contains e.
func (c *raftChecker) contains(last, e entryID) bool {
	for last.index > e.index {
		last = c.predecessor(last)
	}
	return last == e
}

// votersAt returns the voters of the newest configuration in the log that ends at last.
func (c *raftChecker) votersAt(last entryID) (voters []string) {
	for e := last; e.index > 0; e = c.predecessor(e) {
		if known := c.entries[e]; known != nil && known.kind == raft.LogConfiguration {
			return votersOf(raft.DecodeConfiguration(known.data))
		}
	}
	return nil
}

// hasQuorum reports whether a majority of the voters satisfies ok.
func (c *raftChecker) hasQuorum(voters []string, ok func(*memberState) bool) bool {
	n := 0
	for _, name := range voters {
		if ok(c.members[name]) {
			n++
		}
	}
	return 2*n > len(voters)
}

// recordStatus records the volatile state of a member.
func (c *raftChecker) recordStatus(name string, s raftStatus) {
	m := c.members[name]
	advanced := s.commit > m.status.commit
	if s.voters != nil && s.term < m.status.term {
		c.failf(monotonicTerm, "%s reports term %d after term %d", name, s.term, m.status.term)
	}
	if m.status = s; s.voters == nil {
		m.failedFrom = 0 // the next process regards all stored entries as its log
	}
	if s.leader {
		c.recordLeader(name, s.term)
	}
	if advanced {
		c.recordCommit(name, s.commit)
	}
}

// recordDisk records the contents of a member's disk after a write or a crash.
func (c *raftChecker) recordDisk(name string, s storedState) {
	m := c.members[name]
	if s.term < m.term {
		c.failf(monotonicTerm, "%s stored term %d after term %d", name, s.term, m.term)
	}
	if s.voteTerm > m.voteTerm {
		m.lastAtVote[s.voteTerm] = m.lastEntry()
	}
	c.recordEntries(name, s.log)
	m.term, m.voteTerm, m.snapshot, m.log = s.term, s.voteTerm, s.snapshot, m.log[:0]
	for i, l := range s.log {
		e := idOfEntry(l)
		m.log = append(m.log, e)
		if i > 0 {
			c.link(name, m.log[i-1], e)
		} else if e.index == s.snapshot.index+1 {
			c.link(name, s.snapshot, e)
		}
	}
	if i := s.snapshot.index; i > c.lastCommitted().index || c.committed[i].entryID != s.snapshot {
		c.failf(stateMachineSafety, "%s stored a snapshot at entry %v, which is not committed",
			name, s.snapshot)
	}
	if !m.stores(m.committed) {
		c.failf(durableCommit, "%s deleted entry %v, which it had committed", name, m.committed)
	}
}

// link records that a member stores e directly after prev.
func (c *raftChecker) link(name string, prev, e entryID) {
	known := c.entries[e]
	switch {
	case prev.term > e.term:
		c.failf(logMatching, "%s stores entry %v after %v, which has a higher term", name, e, prev)
	case known.prevTerm == 0:
		known.prevTerm = prev.term
	case known.prevTerm != prev.term:
		c.failf(logMatching, "%s stores entry %v after %v, but another log has it after %v",
			name, e, prev, c.predecessor(e))
	}
}

// recordEntries records that a member sends or stores entries. The first member to do so for an
// entry has created it.
func (c *raftChecker) recordEntries(name string, entries []*raft.Log) {
	for _, l := range entries {
		e := idOfEntry(l)
		known := c.entries[e]
		if known != nil && known.kind == l.Type && bytes.Equal(known.data, l.Data) {
			continue
		}
		if leader, ok := c.leaders[e.term]; ok && leader.name != name {
			c.failf(leaderOnlyAppend, "%s created entry %v (%v), but %s is the leader of term %d",
				name, e, l.Type, leader.name, e.term)
		}
		if known != nil {
			c.failf(logMatching, "%s has entry %v with different contents than before", name, e)
			continue
		}
		c.entries[e] = &knownEntry{kind: l.Type, data: bytes.Clone(l.Data)}
		if e != (entryID{1, 1}) { // Bootstrap writes the first entry without an election
			c.recordLeader(name, e.term)
		}
	}
}

// recordLeader records that a member acts as the leader of a term.
func (c *raftChecker) recordLeader(name string, term uint64) {
	if leader, ok := c.leaders[term]; ok {
		if leader.name != name {
			c.failf(electionSafety, "%s and %s are both leaders of term %d",
				leader.name, name, term)
		}
		return
	}
	m := c.members[name]
	leader := electedLeader{name, m.lastEntry()}
	c.leaders[term] = leader
	c.countVote(name, name, term)
	voted := func(voter *memberState) bool { return voter.votes[term] == name }
	if !c.hasQuorum(c.votersAt(leader.last), voted) && !c.hasQuorum(m.voters(), voted) {
		c.failf(electionSafety, "%s leads term %d without the votes of a quorum", name, term)
	}
	for _, e := range slices.Backward(c.committed) {
		if e.inTerm < term {
			c.checkComplete(term, leader, e)
			break
		}
	}
}

// voters returns the voters of the configuration that the member uses, or nil if it is down. That
// configuration is not in the log if its write has failed.
func (m *memberState) voters() []string {
	if m.status.voters == nil {
		return nil
	}
	return m.status.voters()
}

func (c *raftChecker) checkComplete(term uint64, leader electedLeader, e committedEntry) {
	if !c.contains(leader.last, e.entryID) {
		c.failf(leaderCompleteness,
			"%s leads term %d with a log that ends at %v and lacks committed entry %v",
			leader.name, term, leader.last, e.entryID)
	}
}

func (c *raftChecker) countVote(voter, candidate string, term uint64) {
	m := c.members[voter]
	if previous, ok := m.votes[term]; ok && previous != candidate {
		c.failf(singleVote, "%s voted for %s and %s in term %d", voter, previous, candidate, term)
	}
	m.votes[term] = candidate
}

// recordVote records that a voter grants its vote to a candidate whose log ends at last.
func (c *raftChecker) recordVote(voter, candidate string, term uint64, last entryID) {
	m := c.members[voter]
	c.countVote(voter, candidate, term)
	if m.term < term || m.voteTerm < term {
		c.failf(durableVote, "%s voted in term %d, but has stored term %d and a vote in term %d",
			voter, term, m.term, m.voteTerm)
	}
	// The term's leader may extend the voter's log before the vote is sent or repeated.
	if own := m.lastEntry(); last.olderThan(own) && last.olderThan(m.lastAtVote[term]) {
		lacks := ""
		if e := c.lastCommitted().entryID; !c.contains(last, e) {
			lacks = fmt.Sprintf(" and lacks committed entry %v", e)
		}
		c.failf(voteRestriction,
			"%s, whose log ends at %v, voted in term %d for %s, whose log ends at %v%s",
			voter, own, term, candidate, last, lacks)
	}
}

// recordCommit records that a member regards its log as committed up to index.
func (c *raftChecker) recordCommit(name string, index uint64) {
	m := c.members[name]
	if index < m.snapshot.index {
		return // recordDisk has checked the snapshot
	}
	e, ok := m.entryAt(index)
	if !ok {
		c.failf(durableCommit, "%s committed index %d, which it does not store", name, index)
		return
	}
	if index > m.committed.index {
		m.committed = e
	}
	previous := c.lastCommitted().entryID
	if want := c.committed[min(index, previous.index)].entryID; !c.contains(e, want) {
		c.failf(stateMachineSafety,
			"%s committed entry %v, which conflicts with committed entry %v", name, e, want)
		return
	}
	if index <= previous.index {
		return
	}
	// The leader may have counted the replicas before or after a membership change.
	stores := func(voter *memberState) bool { return voter.stores(e) }
	if !c.hasQuorum(c.votersAt(e), stores) && !c.hasQuorum(c.votersAt(previous), stores) &&
		!c.hasQuorum(m.voters(), stores) {
		c.failf(durableCommit, "%s committed entry %v, which no quorum stores", name, e)
	}
	inTerm := max(m.term, m.status.term)
	c.committed = append(c.committed, make([]committedEntry, index-previous.index)...)
	for at := e; at.index > previous.index; at = c.predecessor(at) {
		c.committed[at.index] = committedEntry{at, inTerm}
	}
	for term, leader := range c.leaders {
		if term > inTerm {
			c.checkComplete(term, leader, c.lastCommitted())
		}
	}
}

// recordApplied records that a member's state machine has the given digest at an applied index.
func (c *raftChecker) recordApplied(name string, index uint64, digest string) {
	c.recordCommit(name, index)
	if want, ok := c.states[index]; ok && want != digest {
		c.failf(stateMachineSafety, "%s has state %q at index %d, but a member had state %q",
			name, digest, index, want)
	}
	c.states[index] = digest
}
