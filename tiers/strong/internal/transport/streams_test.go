package transport

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// Release relies on Raft dropping one pooled connection per failed request. A closed connection
// that stayed in the pool would fail the next request.
func TestReleaseEmptiesConnectionPool(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		n := simnet.New(1)
		a, stopA := open(t, n, "10.0.0.1")
		defer stopA()
		b, stopB := open(t, n, "10.0.0.2")
		defer stopB()
		target := a.target("b", "10.0.0.2:7400")

		// requestVotes uses one connection per request, because b responds only once it has them all.
		// It calls Raft's transport directly, which does not retry on a closed connection.
		requestVotes := func(count int) {
			t.Helper()
			results := make(chan error, count)
			for range count {
				go func() {
					results <- a.NetworkTransport.RequestVote("b", target,
						new(raft.RequestVoteRequest), new(raft.RequestVoteResponse))
				}()
			}
			var received []raft.RPC
			for len(received) < count {
				select {
				case rpc := <-b.Consumer():
					if _, vote := rpc.Command.(*raft.RequestVoteRequest); vote {
						received = append(received, rpc)
					}
				case err := <-results:
					t.Fatalf("RequestVote = %v before its delivery, want it to be delivered", err)
				}
			}
			for _, rpc := range received {
				rpc.Respond(new(raft.RequestVoteResponse), nil)
			}
			for range count {
				if err := <-results; err != nil {
					t.Errorf("RequestVote = %v, want success", err)
				}
			}
		}

		requestVotes(maxPooledConns)
		a.Release("b")
		if names := a.Dialed(); len(names) != 0 {
			t.Errorf("Dialed() after Release = %q, want none", names)
		}
		requestVotes(1)
	})
}
