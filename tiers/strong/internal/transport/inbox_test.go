package transport

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// delivered returns the AppendEntries requests that are waiting for Raft.
func delivered(trans *Transport) (requests []*raft.AppendEntriesRequest) {
	for {
		synctest.Wait()
		select {
		case rpc := <-trans.Consumer():
			requests = append(requests, rpc.Command.(*raft.AppendEntriesRequest))
		default:
			return requests
		}
	}
}

// The request that precedes the entries proves only that the log matches up to PrevLogEntry. Later
// entries of the follower's log may be from another leader, and must not be committed.
func TestCommitAheadOfSlowWriteCoversOnlyMatchedEntries(t *testing.T) {
	const prev, prevTerm, term = 10, 1, 2
	type request struct{ entries, commit uint64 }
	for name, test := range map[string]struct {
		fastDisk  bool
		committed uint64 // the follower's commit index
		sent      request
		want      []request
	}{
		"commit before the previous entry": {false, 5, request{3, 8}, []request{{0, 8}, {3, 8}}},
		"commit within the entries":        {false, 5, request{3, 12}, []request{{0, 10}, {3, 12}}},
		"commit beyond the entries":        {false, 5, request{3, 20}, []request{{0, 10}, {3, 13}}},
		"previous entry already committed": {false, 10, request{3, 12}, []request{{3, 12}}},
		"no entries":                       {false, 5, request{0, 12}, []request{{0, 10}}},
		"fast disk":                        {true, 5, request{3, 12}, []request{{3, 12}}},
	} {
		faketime.Test(t, func(t *testing.T) {
			trans, stop := open(t, simnet.New(1), "10.0.0.1")
			defer stop()
			trans.c.CommitIndex = func() uint64 { return test.committed }
			trans.c.DiskBound = func() bool { return !test.fastDisk }
			sent := &raft.AppendEntriesRequest{
				Term: term, PrevLogEntry: prev, PrevLogTerm: prevTerm, LeaderCommitIndex: test.sent.commit,
			}
			for i := range test.sent.entries {
				sent.Entries = append(sent.Entries, &raft.Log{Index: prev + 1 + i, Term: term})
			}
			trans.injected <- raft.RPC{Command: sent}
			var got []request
			for _, r := range delivered(trans) {
				got = append(got, request{uint64(len(r.Entries)), r.LeaderCommitIndex})
				if r.Term != term || r.PrevLogEntry != prev || r.PrevLogTerm != prevTerm {
					t.Errorf("%s: Raft received %+v, want the leader's term and previous entry", name, r)
				}
			}
			if !slices.Equal(got, test.want) {
				t.Errorf("%s: Raft received %+v, want %+v", name, got, test.want)
			}
		})
	}
}

func TestRejectedAppendCommitsNothing(t *testing.T) {
	for want, entryTerm := range map[error]uint64{ErrNotAdmitted: 1, errEntryFromLaterTerm: 2} {
		faketime.Test(t, func(t *testing.T) {
			trans, stop := open(t, simnet.New(1), "10.0.0.1")
			defer stop()
			if want == ErrNotAdmitted {
				trans.c.Admit = func(raft.RPC) error { return want }
			}
			trans.c.CommitIndex = func() uint64 { return 0 }
			trans.c.DiskBound = func() bool { return true }
			responses := make(chan raft.RPCResponse, 1)
			trans.injected <- raft.RPC{RespChan: responses, Command: &raft.AppendEntriesRequest{
				Term: 1, PrevLogEntry: 10, LeaderCommitIndex: 12,
				Entries: []*raft.Log{{Index: 11, Term: 1}, {Index: 12, Term: entryTerm}},
			}}
			if got := delivered(trans); len(got) > 0 {
				t.Fatalf("Raft received %d requests, want none and the error %q", len(got), want)
			}
			if got := (<-responses).Error; !errors.Is(got, want) {
				t.Errorf("AppendEntries = %v, want %v", got, want)
			}
		})
	}
}

// An early acknowledgement of another term would keep a deposed leader from stepping down.
func TestOnlyHeartbeatOfCurrentTermIsAcknowledgedAheadOfRaft(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		trans, stop := open(t, simnet.New(1), "10.0.0.1")
		defer stop()
		const current = 2
		trans.c.Term = func() uint64 { return current }
		for term := uint64(current - 1); term <= current+1; term++ {
			responses := make(chan raft.RPCResponse, 1)
			trans.handleHeartbeat(raft.RPC{
				RespChan: responses, Command: &raft.AppendEntriesRequest{Term: term},
			})
			if got := delivered(trans); len(got) != 1 {
				t.Errorf("term %d: Raft received %d heartbeats, want 1", term, len(got))
			}
			if got, want := len(responses) > 0, term == current; got != want {
				t.Errorf("term %d: acknowledged ahead of Raft = %v, want %v", term, got, want)
			}
		}
	})
}
