package transport

import (
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// open starts a transport at the given IP address.
func open(t *testing.T, n *simnet.Net, ip string) (trans *Transport, stop func()) {
	t.Helper()
	addr := ip + ":7400"
	port, err := peernet.Open(n.Host(ip), addr, peernet.Options{})
	if err != nil {
		t.Fatal(err)
	}
	trans = New(Config{
		Port: port, Advertise: addr, Logger: hclog.NewNullLogger(), Pause: time.Second,
		Unfit:    func() error { return nil },
		Throttle: func(raft.RPC) func() { return nil },
		Admit:    func(raft.RPC) error { return nil },
		Settled:  func(raft.RPC) bool { return false },
		Term:     func() uint64 { return 1 }, LastIndex: func() uint64 { return 0 },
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

// Raft commits up to the end of its own log, which may hold another leader's entries beyond those
// that the request matched. The transport therefore caps the commit index at the request's last
// entry.
func TestCommitIndexIsCappedAtLastEntryOfRequest(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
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
				t.Errorf("%d entries after %d with commit index %d: Raft received commit index %d, want %d",
					x.entries, x.prev, x.commit, got.LeaderCommitIndex, x.want)
			}
		}
	})
}

// Election RPCs reach a restarted member, although all pooled connections to it are stale.
func TestElectionRPCsRetryOnStaleConnections(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		n := simnet.New(1)
		candidate, stop := open(t, n, "10.0.0.1")
		defer stop()
		const other = "10.0.0.2:7400"
		rpcs := map[string]func() error{
			"RequestVote": func() error {
				return candidate.RequestVote(
					"b", other, new(raft.RequestVoteRequest), new(raft.RequestVoteResponse),
				)
			},
			"RequestPreVote": func() error {
				return candidate.RequestPreVote(
					"b", other, new(raft.RequestPreVoteRequest), new(raft.RequestPreVoteResponse),
				)
			},
			"TimeoutNow": func() error {
				return candidate.TimeoutNow(
					"b", other, new(raft.TimeoutNowRequest), new(raft.TimeoutNowResponse),
				)
			},
		}
		respond := func(rpc raft.RPC) {
			switch rpc.Command.(type) {
			case *raft.RequestVoteRequest:
				rpc.Respond(new(raft.RequestVoteResponse), nil)
			case *raft.RequestPreVoteRequest:
				rpc.Respond(new(raft.RequestPreVoteResponse), nil)
			case *raft.TimeoutNowRequest:
				rpc.Respond(new(raft.TimeoutNowResponse), nil)
			}
		}
		for name, call := range rpcs {
			// The first incarnation fills the connection pool.
			for incarnation, times := range []int{maxPooledConns, 1} {
				b, stop := open(t, n, "10.0.0.2")
				responses := make(chan error)
				for range times {
					go func() { responses <- call() }()
				}
				var received []raft.RPC
				for range times {
					select {
					case rpc := <-b.Consumer():
						if _, barrier := rpc.Command.(*raft.AppendEntriesRequest); barrier {
							rpc = <-b.Consumer()
						}
						received = append(received, rpc)
					case err := <-responses:
						t.Fatalf("%s to incarnation %d returned %v before it was delivered",
							name, incarnation+1, err)
					}
				}
				for _, rpc := range received {
					respond(rpc)
				}
				for range times {
					if err := <-responses; err != nil {
						t.Errorf("%s to incarnation %d = %v, want success", name, incarnation+1, err)
					}
				}
				stop()
			}
		}
	})
}

// A placeholder for a deleted entry is never sent, either directly or through a pipeline.
func TestPlaceholderEntriesAreNotSent(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		n := simnet.New(1)
		leader, stop := open(t, n, "10.0.0.1")
		defer stop()
		_, stopOther := open(t, n, "10.0.0.2")
		defer stopOther()
		leader.c.Gone = func(x *raft.Log) bool { return x.Index == 4 }
		req := &raft.AppendEntriesRequest{
			Term: 1, PrevLogEntry: 2, Entries: []*raft.Log{{Index: 3}, {Index: 4}},
		}
		const other = "10.0.0.2:7400"
		err := leader.AppendEntries("b", other, req, new(raft.AppendEntriesResponse))
		if err == nil {
			t.Error("AppendEntries with a placeholder succeeded, want an error")
		}
		p, err := leader.AppendEntriesPipeline("b", other)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := p.AppendEntries(req, new(raft.AppendEntriesResponse)); err == nil {
			t.Error("pipelined AppendEntries with a placeholder succeeded, want an error")
		}
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
}
