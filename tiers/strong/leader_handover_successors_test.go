package strong

import (
	"slices"
	"testing"
	"time"
)

func TestSuccessorsAreRankedByFitnessLogAndDistance(t *testing.T) {
	var got []string
	for _, s := range rankSuccessors([]successor{
		{name: "unreachable"},
		{name: "full disk", status: &PeerStatus{LastIndex: 9, Disk: "no space"}},
		{name: "stopping", status: &PeerStatus{LastIndex: 9}, unhealthy: true},
		{name: "short log", status: &PeerStatus{LastIndex: 7}},
		{name: "distant", status: &PeerStatus{LastIndex: 20}, roundTrip: time.Second},
		{name: "listed first", status: &PeerStatus{LastIndex: 8}},
		{name: "listed later", status: &PeerStatus{LastIndex: 9}},
	}, 8) {
		got = append(got, s.name)
		if s.reason == "" {
			t.Errorf("the rank of %q has no reason", s.name)
		}
	}
	want := []string{"listed first", "listed later", "distant",
		"short log", "stopping", "unreachable", "full disk"}
	if !slices.Equal(got, want) {
		t.Errorf("ranking = %q, want %q", got, want)
	}
}

func TestHandoverTakesBestVoterThatAccepts(t *testing.T) {
	stop := func(tier *Tier) { tier.SetStopping(func() bool { return true }) }
	resign := func(tier *Tier) { tier.resigned.Store(new(time.Now())) }
	healthy := func(*Tier) {}
	for name, test := range map[string]struct {
		first, second func(*Tier)
		want          int
	}{
		"both healthy":             {healthy, healthy, 0},
		"first is stopping":        {stop, healthy, 1},
		"first has resigned":       {resign, healthy, 1},
		"both are stopping":        {stop, stop, 0},
		"resigned before stopping": {resign, stop, 1},
	} {
		t.Run(name, func(t *testing.T) {
			runPlacement(t, 3, func(t *testing.T, c *faultCluster, leader *faultMember) {
				time.Sleep(time.Second) // the logs become equal, but no periodic survey is due
				voters, _ := leader.currentTier().voters()
				test.first(c.member(voters[0]).currentTier())
				test.second(c.member(voters[1]).currentTier())
				if err := leader.currentTier().Handover(t.Context()); err != nil {
					t.Fatalf("Handover = %v, want success", err)
				}
				if next := c.awaitSuccessor(t, leader, time.Minute); next.name != voters[test.want] {
					t.Errorf("new leader = %s, want %s", next.name, voters[test.want])
				}
			})
		})
	}
}

func TestRecordOfRemovedMemberIsDeleted(t *testing.T) {
	runPlacement(t, 3, func(t *testing.T, c *faultCluster, leader *faultMember) {
		tier, removed := leader.currentTier(), c.others(leader)[0].name
		time.Sleep(time.Second)
		c.Kill(removed, 0)
		time.Sleep(3 * pingInterval)
		if tier.view.get(removed).probed.IsZero() {
			t.Error("the record of a voter was deleted while it was down")
		}
		if err := tier.Remove(removed); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * pingInterval)
		if _, kept := collect(&tier.view, func(*peer) (bool, bool) { return true, true })[removed]; kept {
			t.Error("the record of a removed member was kept")
		}
	})
}
