package strong

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faults/wiretap"
)

// raftMessage is a Raft message as a step of TestConsensus.
type raftMessage struct {
	*wiretap.RaftMessage
	kind stepKind // of the request
}

func newRaftMessage(m *wiretap.RaftMessage) *raftMessage {
	kind := [...]stepKind{
		wiretap.AppendEntries: sendAppend, wiretap.RequestVote: sendVote,
		wiretap.InstallSnapshot: sendSnapshot, wiretap.TimeoutNow: sendTimeoutNow,
		wiretap.RequestPreVote: sendPreVote,
	}[m.Kind]
	if kind == sendAppend && m.Request.PrevLogEntry == 0 && len(m.Request.Entries) == 0 {
		kind = sendHeartbeat
	}
	return &raftMessage{m, kind}
}

func (m *raftMessage) entries() (entries []*raft.Log) {
	for _, e := range m.Request.Entries {
		entries = append(
			entries, &raft.Log{Index: e.Index, Term: e.Term, Type: e.Type, Data: e.Data},
		)
	}
	return entries
}

func (m *raftMessage) String() string {
	q := &m.Request
	switch {
	case m.Response != nil:
		return fmt.Sprintf("term %d, accepted %v",
			m.Response.Term, m.Response.Granted || m.Response.Success)
	case m.kind == sendAppend:
		return fmt.Sprintf("term %d, %d entries after %v, commit %d",
			q.Term, len(q.Entries), entryID{q.PrevLogEntry, q.PrevLogTerm}, q.LeaderCommitIndex)
	case m.kind == sendHeartbeat || m.kind == sendTimeoutNow:
		return fmt.Sprintf("term %d", q.Term)
	}
	return fmt.Sprintf("term %d, last entry %v", q.Term, entryID{q.LastLogIndex, q.LastLogTerm})
}
