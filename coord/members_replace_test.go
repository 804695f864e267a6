package coord

import (
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// A voter restarts under the same name with an empty directory. It gets a new member number, and a
// vote once it has caught up.
func TestWipedVoterRejoinsAsNewMember(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testWipedVoterRejoinsAsNewMember)
}

func testWipedVoterRejoinsAsNewMember(t *testing.T, w *testNetwork) {
	ns := w.startVoters(3)
	ready(t, ns...)
	awaitPublished(t, ns[0], ns...)
	do(t, ns[0].Tier(), 0, create("/kept", tiers.Persistent))
	leader, others := leaderOf(t, ns)
	lost, stays := others[0], others[1]
	number, _ := lost.member().number()
	if err := lost.Close(); err != nil {
		t.Fatal(err)
	}
	for _, n := range []*Node{leader, stays} {
		until(t, "the stopped member is no longer alive", func() bool {
			return !slices.ContainsFunc(n.member().roster.Members(),
				func(m membership.Peer) bool {
					return m.Name == lost.Name() && m.State == membership.StateAlive
				})
		})
	}
	again := w.addNode(Config{Name: lost.Name(), Dir: t.TempDir(),
		Join: []string{leader.Addr().String(), stays.Addr().String()}})
	ready(t, again)
	if now, _ := again.member().number(); now == number {
		t.Errorf("member number = %d, want a new one, because the previous Raft state is lost", now)
	}
	until(t, "the new member is a voter", func() bool { return len(votersOf(leader)) == 3 })
	for _, r := range leader.member().strong.Registered() {
		if r.Number == number && r.Rank != strong.RankRemoved {
			t.Errorf("registration of the lost directory = %+v, want RankRemoved", r)
		}
	}
	if _, err := again.Tier().Read(t.Context(), tiers.Query{Path: "/kept",
		Want: tiers.WantData}); err != nil {
		t.Error(err)
	}
}

// A leader has recorded the removal of a wiped voter's old directory, but has failed before it could
// change the Raft configuration. The next leader knows only the new directory from gossip.
func TestWipedVoterRejoinsAfterInterruptedRemoval(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		ns := w.startVoters(3)
		ready(t, ns...)
		leader, others := leaderOf(t, ns)
		lost, stays := others[0], others[1]
		number, _ := lost.member().number()
		failOnError(t, lost.Abort())
		failOnError(t, leader.member().strong.SetRank(number, strong.RankRemoved))
		failOnError(t, leader.Abort())
		failOnError(t, stays.Abort())
		<-time.After(time.Second) // gossip that is still in flight reports the old directory as alive

		leader = openNode(t, leader.member().cfg)
		again := w.addNode(Config{Name: lost.Name(), Dir: t.TempDir(),
			Join: []string{leader.Addr().String(), stays.Addr().String()}})
		until(t, "gossip has the new directory", func() bool {
			return slices.ContainsFunc(leader.member().roster.Members(), func(m membership.Peer) bool {
				return m.Name == lost.Name() && m.State == membership.StateAlive
			})
		})
		openNode(t, stays.member().cfg)

		ready(t, again)
		until(t, "the new member is a voter", func() bool { return len(votersOf(again)) == 3 })
	})
}
