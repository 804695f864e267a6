package coord

import (
	"errors"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestChangeMemberDemotesPromotesAndRemoves(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testChangeMemberDemotesPromotesAndRemoves)
}

func testChangeMemberDemotesPromotesAndRemoves(t *testing.T, w *testNetwork) {
	ns := w.startVoters(3)
	ready(t, ns...)
	awaitPublished(t, ns[0], ns...)
	leader, others := leaderOf(t, ns)
	target, other := others[0], others[1]
	for _, c := range []struct {
		name   string
		change MemberChange
	}{{"unknown", RemoveMember}, {other.Name(), RemoveMember}, {other.Name(), "invalid"}} {
		if err := target.ChangeMember(t.Context(), c.name, c.change, false); !errors.Is(err,
			tiers.ErrBadArguments) {
			t.Errorf("ChangeMember(%s %s) = %v, want ErrBadArguments", c.change, c.name, err)
		}
	}
	// Leadership may change during the call, so retry if the outcome is unknown.
	change := func(n *Node, to MemberChange, force bool, voters int) {
		t.Helper()
		until(t, "ChangeMember succeeds", func() bool {
			err := target.ChangeMember(t.Context(), n.Name(), to, force)
			if err != nil && !errors.Is(err, tiers.ErrUnknownOutcome) &&
				!errors.Is(err, tiers.ErrUnavailable) {
				t.Fatalf("ChangeMember(%s %s): %v", to, n.Name(), err)
			}
			return err == nil
		})
		until(t, "the member has the new voter count", func() bool {
			return len(votersOf(target)) == voters
		})
	}
	change(other, DemoteMember, false, 2)
	change(other, DemoteMember, false, 2)
	change(other, PromoteMember, false, 3)
	leader, others = leaderOf(t, ns)
	target, other = others[0], others[1]
	list := target.MemberList(t.Context())
	if len(list) != 3 || !slices.ContainsFunc(list, func(m MemberProgress) bool {
		return m.Leads &&
			m.Known && m.Applied > 0 && m.Name == leader.Name()
	}) {
		t.Errorf("MemberList = %+v, want 3 members, including the leader with its progress", list)
	}
	if err := other.Close(); err != nil {
		t.Fatal(err)
	}
	// Without the leader, only one of the two remaining voters would be running.
	if err := target.ChangeMember(t.Context(), leader.Name(), DemoteMember, false); !errors.Is(err,
		tiers.ErrNewConfigNoQuorum) {
		t.Errorf("demotion of a voter that the quorum needs = %v, want ErrNewConfigNoQuorum", err)
	}
	change(other, RemoveMember, false, 2) // it is stopped
	change(leader, RemoveMember, true, 1) // it transfers leadership first
	do(t, target.Tier(), 0, create("/alone", tiers.Persistent))
	if err := target.ChangeMember(t.Context(), target.Name(), RemoveMember, true); !errors.Is(err,
		tiers.ErrBadArguments) {
		t.Errorf("removal of the last voter = %v, want ErrBadArguments", err)
	}
}
