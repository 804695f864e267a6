package strong

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/transport"
)

// incoming filters raft's messages before raft gets them.
type rpcFilter struct {
	*engine
	raftLog    *disk.Log
	snapshots  raft.SnapshotStore
	applied    *watermark
	transport  *transport.Transport     // set before raft starts
	configured func(raft.Configuration) // is told of the voters that a snapshot brings
}

// settled changes or answers messages about entries that this member has applied, which are
// committed and so the same everywhere. Raft takes them at their word: it installs a snapshot that
// is older than its state, goes back to that, and drops the entries behind it, which it has
// acknowledged. A leader sends such a thing to a follower whose disk has refused its entries for a
// while, as it tries ever older ones.
//
//   - A snapshot of what is applied, or in the log, is not needed: installing it would also remove
//     what follows it in the log. True: it is answered.
//   - One that will be installed tells of voters that this member may not know yet.
//   - Of entries that begin before the log does, which raft would refuse, only those are passed on
//     that are not applied.
//
// For a candidate's messages see electable.
func (in *rpcFilter) filter(rpc raft.RPC) (answered bool) {
	select {
	case <-in.started:
	default:
		if m, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok {
			in.configured(raft.DecodeConfiguration(m.Configuration))
		}
		return false
	}
	applied := in.applied.load()
	switch m := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		m.ID = in.candidateID(m.ID)
	case *raft.RequestVoteRequest:
		m.ID = in.candidateID(m.ID)
	case *raft.InstallSnapshotRequest:
		if m.Term < in.raft.CurrentTerm() {
			return false
		}
		if m.LastLogIndex > applied && !in.hasEntry(m.LastLogIndex, m.LastLogTerm) {
			in.configured(raft.DecodeConfiguration(m.Configuration))
			return false
		}
		in.log.Info("keeps its state: the leader sends a snapshot of what is here",
			"index", m.LastLogIndex, "applied", applied)
		in.transport.Skip(rpc, &raft.InstallSnapshotResponse{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
			Term:      m.Term, Success: true,
		})
		return true
	case *raft.AppendEntriesRequest:
		first, err := in.raftLog.FirstIndex()
		heartbeat := m.PrevLogEntry == 0 && len(m.Entries) == 0
		inLog := first > 0 && m.PrevLogEntry >= first
		if err != nil || heartbeat || inLog || m.PrevLogEntry >= applied ||
			m.Term < in.raft.CurrentTerm() {
			return false
		}
		if n := applied - m.PrevLogEntry; n <= uint64(len(m.Entries)) {
			m.PrevLogEntry, m.PrevLogTerm, m.Entries = applied, m.Entries[n-1].Term, m.Entries[n:]
			return false
		}
		if term, ok := in.termOf(applied); ok {
			m.PrevLogEntry, m.PrevLogTerm, m.Entries = applied, term, nil
		}
	}
	return false
}

// electable returns the candidate's id, or that of another voter if this member does not know the
// candidate as one.
//
// Raft refuses such candidates, and looks at the id for nothing else. But a member that was away
// while the candidate got its vote does not know of that, and where its own vote is needed for a
// majority there would never be a leader again. A voter has to judge by terms and logs alone
// (Ongaro's thesis, 4.1).
func (in *rpcFilter) candidateID(id []byte) []byte {
	voters := votersOf(in.configuration())
	if len(voters) == 0 || slices.Contains(voters, string(id)) {
		return id
	}
	return []byte(voters[0])
}

// holds reports whether that entry is in the log: with the same term, so are the same ones before
// it.
func (in *rpcFilter) hasEntry(index, term uint64) bool {
	var x raft.Log
	return in.raftLog.GetLog(index, &x) == nil && !disk.IsPlaceholder(&x) && x.Term == term
}

// termOf returns the term of an entry that is in the log, or is the last one of a snapshot.
func (in *rpcFilter) termOf(index uint64) (term uint64, ok bool) {
	var x raft.Log
	if in.raftLog.GetLog(index, &x) == nil && !disk.IsPlaceholder(&x) {
		return x.Term, true
	}
	snapshots, err := in.snapshots.List()
	if err != nil {
		return 0, false
	}
	for _, s := range snapshots {
		if s.Index == index {
			return s.Term, true
		}
	}
	return 0, false
}
