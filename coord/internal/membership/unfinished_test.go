package membership

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers/strong"
)

func TestUnfinishedChangesNameOnlyPendingRemovalsAndDemotions(t *testing.T) {
	settled := []Seat{
		{Name: "voter", Votes: true, wantVote: true},
		{Name: "replica", Rank: strong.RankReplica},
	}
	if got := unfinishedChanges(settled); len(got) != 0 {
		t.Errorf("changes of a settled configuration = %q, want none", got)
	}
	got := unfinishedChanges(append(settled,
		Seat{Name: "a", Votes: true, wantVote: true, Rank: strong.RankRemoved},
		Seat{Name: "b", Votes: true, wantVote: true, Rank: strong.RankReplica}))
	if len(got) != 2 || !strings.Contains(got[0], "removal of member a") ||
		!strings.Contains(got[1], "demotion of member b") {
		t.Errorf("changes = %q, want the removal of a and the demotion of b", got)
	}
}
