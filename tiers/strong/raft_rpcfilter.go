package strong

import (
	"cmp"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/transport"
)

// rpcFilter inspects incoming Raft RPCs, and rewrites or answers some of them, before
// hashicorp/raft receives them.
type rpcFilter struct {
	*engine
	raftLog    *disk.Log
	snapshots  raft.SnapshotStore
	applied    *watermark
	space      *spaceMonitor
	transport  *transport.Transport             // set before Raft starts
	votes      *voteStore                       // set before Raft starts
	configured func(uint64, raft.Configuration) // see sessionTimes.configured
}

// filter protects the entries that this member has applied, which are committed and therefore
// identical on all members. It returns true if it has responded to rpc itself.
//
// hashicorp/raft installs a snapshot even if it is older than the follower's state. That rolls the
// state back and discards later entries that the follower has acknowledged. A leader sends such a
// snapshot when a follower's disk has rejected entries for a while, because it backs up further
// after each failure. filter therefore applies these rules:
//
//   - A snapshot whose last entry is already applied or in the log is acknowledged but not
//     installed, because installing it would discard the entries that follow it. The exception is
//     a log that conflicts with the snapshot; see conflicts.
//   - For a snapshot that will be installed, its configuration is reported first, because it may
//     contain voters that this member does not know yet.
//   - An AppendEntries request that starts before the beginning of the log, which Raft would
//     reject, is trimmed to the entries that are not yet applied.
//   - A candidate that lacks the last applied entry is presented with an empty log. After
//     installing a snapshot, Raft would compare it with the last entry of the deleted log. See also
//     candidateID.
func (in *rpcFilter) filter(rpc raft.RPC) (answered bool) {
	select {
	case <-in.started:
	default:
		switch rpc.Command.(type) {
		case *raft.InstallSnapshotRequest, *raft.RequestVoteRequest:
			<-in.started // imminent: the transport passes these only once Raft's main loop runs
		default:
			return false
		}
	}

	applied := in.applied.load()
	switch m := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		m.ID = in.candidateID(m.ID)

	case *raft.RequestVoteRequest:
		m.ID = in.candidateID(m.ID)
		if term, ok := in.termOf(applied); ok &&
			cmp.Or(cmp.Compare(m.LastLogTerm, term), cmp.Compare(m.LastLogIndex, applied)) < 0 {
			m.LastLogTerm, m.LastLogIndex = 0, 0
		}
		in.votes.expect(*m)

	case *raft.InstallSnapshotRequest:
		if m.Term < in.raft.CurrentTerm() {
			return false
		}
		if m.LastLogIndex > applied && !in.hasEntry(m.LastLogIndex, m.LastLogTerm) ||
			m.LastLogIndex == applied && in.conflicts(m.LastLogIndex, m.LastLogTerm) {
			in.configured(0, raft.DecodeConfiguration(m.Configuration))
			return false
		}
		in.log.Info("skipping a snapshot from the leader: this member already has its entries",
			"index", m.LastLogIndex, "applied", applied)
		in.transport.Skip(rpc, &raft.InstallSnapshotResponse{
			ProtocolVersion: raft.ProtocolVersionMax,
			Term:            m.Term, Success: true,
		})
		return true

	case *raft.AppendEntriesRequest:
		first, err := in.raftLog.FirstIndex()
		heartbeat := m.PrevLogEntry == 0 && len(m.Entries) == 0
		inLog := first > 0 && m.PrevLogEntry >= first
		if err == nil && !heartbeat && !inLog && m.PrevLogEntry <= applied &&
			m.Term >= in.raft.CurrentTerm() {
			in.skipApplied(m, applied)
		}
	}
	return false
}

// throttle returns a function that waits for disk space if the entries or the snapshot in rpc need
// the space of this member's next snapshot; see reclaimer. Otherwise it returns nil.
func (in *rpcFilter) throttle(rpc raft.RPC) (wait func()) {
	size := 0
	switch m := rpc.Command.(type) {
	case *raft.InstallSnapshotRequest:
		size = int(m.Size)
	case *raft.AppendEntriesRequest:
		for _, x := range m.Entries {
			size += len(x.Data) + disk.EntryOverhead
		}
	}
	if size == 0 || !in.isRunning() || in.space.hasHeadroom(size) {
		return nil
	}
	return func() { in.space.reclaimer.throttle(size, 0) }
}

// skipApplied removes the applied entries from a request that starts before the log.
func (in *rpcFilter) skipApplied(m *raft.AppendEntriesRequest, applied uint64) {
	term, known := in.termOf(applied)
	switch n := applied - m.PrevLogEntry; {
	case n > uint64(len(m.Entries)) && known:
		m.PrevLogEntry, m.PrevLogTerm, m.Entries = applied, term, nil
	case n > 0 && n <= uint64(len(m.Entries)):
		m.PrevLogEntry, m.PrevLogTerm, m.Entries = applied, m.Entries[n-1].Term, m.Entries[n:]
	}
	// After installing a snapshot, Raft still caches the last entry of the log that it has deleted,
	// and could compare the request with that one. Skip its check if the previous entry matches.
	if known && m.PrevLogEntry == applied && m.PrevLogTerm == term {
		m.PrevLogEntry, m.PrevLogTerm = 0, 0
	}
}

// candidateID returns the candidate ID to show Raft in a vote request. If this member's
// configuration does not list the real candidate as a voter, it substitutes the ID of another
// voter.
//
// hashicorp/raft rejects candidates that are not voters in its configuration, and uses the ID for
// nothing else. However, a member that was down while the candidate was promoted has an outdated
// configuration. If its vote is needed for a quorum, no leader could ever be elected. Voters must
// decide by term and log only (Raft dissertation, section 4.1).
func (in *rpcFilter) candidateID(id []byte) []byte {
	voters := votersOf(in.configuration())
	if len(voters) == 0 || slices.Contains(voters, string(id)) {
		return id
	}
	return []byte(voters[0])
}

// hasEntry reports whether the log contains an entry with this index and term. By Raft's Log
// Matching Property, all earlier entries then match too.
func (in *rpcFilter) hasEntry(index, term uint64) bool {
	var x raft.Log
	return in.raftLog.GetLog(index, &x) == nil && !disk.IsPlaceholder(&x) && x.Term == term
}

// conflicts reports whether the log contains an entry with this index but another term. An
// interrupted snapshot installation leaves such a log, and only another installation deletes it.
func (in *rpcFilter) conflicts(index, term uint64) bool {
	var x raft.Log
	return in.raftLog.GetLog(index, &x) == nil && !disk.IsPlaceholder(&x) && x.Term != term
}

// termOf returns the term of the entry at index, if that entry is the last one of a snapshot or is
// in the log. The snapshot takes precedence; see conflicts.
func (in *rpcFilter) termOf(index uint64) (term uint64, ok bool) {
	snapshots, _ := in.snapshots.List() // after an error, the log may still have the entry
	for _, s := range snapshots {
		if s.Index == index {
			return s.Term, true
		}
	}
	var x raft.Log
	if in.raftLog.GetLog(index, &x) == nil && !disk.IsPlaceholder(&x) {
		return x.Term, true
	}
	return 0, false
}
