package transport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// open opens the transport of a member at that address.
func open(t *testing.T, n *simnet.Net, ip string) (trans *Transport, stop func()) {
	t.Helper()
	addr := ip + ":7400"
	port, err := peernet.Open(n.Host(ip), addr, peernet.Options{})
	if err != nil {
		t.Fatal(err)
	}
	trans = New(Config{
		Port: port, Advertise: addr, Logger: hclog.NewNullLogger(), Pause: time.Second,
		Unfit:   func() error { return nil },
		Admits:  func(raft.RPC) bool { return true },
		Settled: func(raft.RPC) bool { return false },
		Term:    func() uint64 { return 1 }, LastIndex: func() uint64 { return 0 },
	})
	return trans, func() {
		if err := trans.Close(); err != nil {
			t.Error(err)
		}
		if err := port.Close(); err != nil {
			t.Error(err)
		}
	}
}

// Raft commits up to the end of its own log, which may be another leader's beyond what a message
// has shown to be the same: what a message says of the commit index counts up to its last entry.
func TestCommitIndexIsThatOfTheMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		trans, stop := open(t, simnet.New(1), "10.0.0.1")
		defer stop()
		for _, x := range []struct{ prev, entries, commit, want uint64 }{
			{10, 0, 20, 10}, {10, 3, 20, 13}, {10, 3, 12, 12}, {10, 3, 13, 13},
			{0, 0, 7, 0}, {0, 2, 1, 1},
		} {
			a := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: x.prev, LeaderCommitIndex: x.commit}
			for i := range x.entries {
				a.Entries = append(a.Entries, &raft.Log{Index: x.prev + 1 + i, Term: 1})
			}
			trans.injected <- raft.RPC{Command: a}
			got := (<-trans.Consumer()).Command.(*raft.AppendEntriesRequest)
			if got.LeaderCommitIndex != x.want || len(got.Entries) != len(a.Entries) {
				t.Errorf(
					"%d entries after %d, committed up to %d: raft is told %d, want %d", x.entries,
					x.prev, x.commit, got.LeaderCommitIndex, x.want,
				)
			}
		}
	})
}

// What an election asks reaches a member that was started anew since the one before, when the
// connections kept from then are all dead.
func TestVotesOverOldConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := simnet.New(1)
		asks, stop := open(t, n, "10.0.0.1")
		defer stop()
		const other = "10.0.0.2:7400"
		questions := map[string]func() error{
			"a vote": func() error {
				return asks.RequestVote(
					"b", other, new(raft.RequestVoteRequest), new(raft.RequestVoteResponse),
				)
			},
			"a pre-vote": func() error {
				return asks.RequestPreVote(
					"b", other, new(raft.RequestPreVoteRequest), new(raft.RequestPreVoteResponse),
				)
			},
			"to take over at once": func() error {
				return asks.TimeoutNow(
					"b", other, new(raft.TimeoutNowRequest), new(raft.TimeoutNowResponse),
				)
			},
		}
		answer := func(rpc raft.RPC) {
			switch rpc.Command.(type) {
			case *raft.RequestVoteRequest:
				rpc.Respond(new(raft.RequestVoteResponse), nil)
			case *raft.RequestPreVoteRequest:
				rpc.Respond(new(raft.RequestPreVoteResponse), nil)
			case *raft.TimeoutNowRequest:
				rpc.Respond(new(raft.TimeoutNowResponse), nil)
			}
		}
		for what, ask := range questions {
			// The first life leaves as many connections as are kept.
			for life, times := range []int{maxPooledConns, 1} {
				b, stop := open(t, n, "10.0.0.2")
				answers := make(chan error)
				for range times {
					go func() { answers <- ask() }()
				}
				var asked []raft.RPC
				for range times {
					select {
					case rpc := <-b.Consumer():
						if _, barrier := rpc.Command.(*raft.AppendEntriesRequest); barrier {
							rpc = <-b.Consumer()
						}
						asked = append(asked, rpc)
					case err := <-answers:
						t.Fatalf("asked %s in life %d of the other: %v", what, life+1, err)
					}
				}
				for _, rpc := range asked {
					answer(rpc)
				}
				for range times {
					if err := <-answers; err != nil {
						t.Errorf("asked %s in life %d of the other: %v", what, life+1, err)
					}
				}
				stop()
			}
		}
	})
}

// An entry that is gone from the log is never sent, whichever way raft takes.
func TestGoneEntriesAreNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := simnet.New(1)
		leads, stop := open(t, n, "10.0.0.1")
		defer stop()
		_, stopOther := open(t, n, "10.0.0.2")
		defer stopOther()
		leads.c.Gone = func(x *raft.Log) bool { return x.Index == 4 }
		req := &raft.AppendEntriesRequest{
			Term: 1, PrevLogEntry: 2, Entries: []*raft.Log{{Index: 3}, {Index: 4}},
		}
		const other = "10.0.0.2:7400"
		err := leads.AppendEntries("b", other, req, new(raft.AppendEntriesResponse))
		if err == nil {
			t.Error("it was sent by itself")
		}
		p, err := leads.AppendEntriesPipeline("b", other)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := p.AppendEntries(req, new(raft.AppendEntriesResponse)); err == nil {
			t.Error("it was sent by a pipeline")
		}
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
}
