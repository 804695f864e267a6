package strong

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestCandidatesAtOneAddressDoNotShareAVote(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		voter := c.members[2]
		term := voter.tier.raft.CurrentTerm() + 10
		granted := func(candidate *member) bool {
			req := &raft.RequestVoteRequest{
				ProtocolVersion: raft.ProtocolVersionMax,
				ID:              []byte(candidate.name), Addr: []byte("10.0.0.9:7400"),
				Term: term, LastLogTerm: term - 1, LeadershipTransfer: true,
			}
			var resp raft.RequestVoteResponse
			err := candidate.tier.transport.RequestVote(raft.ServerID(voter.name), "", req, &resp)
			if err != nil {
				t.Fatal(err)
			}
			return resp.Granted
		}
		for range 2 {
			if !granted(c.members[0]) {
				t.Fatal("first candidate was denied the vote, want it granted")
			}
		}
		if granted(c.members[1]) {
			t.Error("two candidates were granted a vote in one term")
		}
	})
}

func TestMemberRejectsTermAndPreVoteRequestsUntilAdmitted(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := tunedCluster(t, 2, func(cfg *Config) { cfg.Guard = true })
		peer := c.members[0].tier.peers.Get(c.members[1].name)
		for _, admitted := range []bool{false, true} {
			for _, method := range []byte{methodTerm, methodPreVote} {
				if _, err := peer.Call(t.Context(), method, nil); (err == nil) != admitted {
					t.Errorf("Call(method %d) with admitted = %t returned %v, want success only after admission",
						method, admitted, err)
				}
			}
			c.members[1].tier.Admit()
		}
	})
}
