package strong

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/wire"
)

// A voter learns of a new leader from Raft before its detector's next tick.
func TestVoterDoesNotReportNewLeaderAsFailed(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		voter := c.others(c.leader(""))[0].tier.elections
		synctest.Wait()
		voter.detector.tick(epoch{}, time.Now().Add(-time.Second)) // no leader for a second
		body, err := voter.handlePreVote(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		var vote preVote
		if err := wire.Unmarshal(body, &vote); err != nil || vote.Gone {
			t.Errorf("handlePreVote = %+v, %v; want Gone = false", vote, err)
		}
	})
}

func TestPreVoteIsAbandonedIfLeaderAppears(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		follower, term := c.others(c.leader(""))[0].tier.elections, c.maxTerm()
		// Without other voters, the pre-vote has a quorum immediately.
		err := follower.runPreVote(t.Context(), epoch{term: term}, nil, "no leader")
		synctest.Wait()
		if got := c.maxTerm(); err == nil || got != term {
			t.Errorf("runPreVote = %v in term %d; want an error in term %d", err, got, term)
		}
	})
}
