package strong

import (
	"context"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// wipe replaces the stores of a stopped member with empty ones.
func (c *cluster) wipe(m *member) {
	log := raft.NewInmemStore()
	m.stores = &Stores{Log: log, Stable: log, Snapshots: raft.NewInmemSnapshotStore()}
}

// The leader and one voter acknowledge a write, and that voter then loses its disk. After it
// restarts under the same name, it must not help the third member, which lacks the write, to win an
// election.
func TestWipedVoterCannotVoteUntilReadmitted(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		wiped := make(map[string]byte)
		c := tunedCluster(t, 3, func(cfg *Config) {
			cfg.Guard = true
			cfg.Identity[1] = wiped[cfg.Name]
		})
		for _, m := range c.members { // as when a cluster forms
			m.tier.Admit()
		}
		c.form()
		leader := c.leader("")
		late, lost := c.others(leader)[0], c.others(leader)[1]
		c.stop(late)
		mustCreate(t, leader.tier, 0, "/acknowledged", tiers.Persistent)
		c.stop(lost)
		c.stop(leader)

		c.wipe(lost)
		wiped[lost.name] = 1
		c.start(late)
		c.start(lost)
		<-time.After(time.Minute)
		if late.tier.Leads() || lost.tier.Leads() {
			t.Fatal(
				"a voter without its disk has elected a leader that lacks an acknowledged write",
			)
		}
		c.start(leader)
		c.ready(leader)
		c.ready(late)
		if _, err := leader.tier.Read(
			t.Context(), tiers.Query{Path: "/acknowledged", Want: tiers.WantData, Fresh: true},
		); err != nil {
			t.Errorf("Read(/acknowledged) = %v, want success", err)
		}
		if lost.tier.raft.LastIndex() != 0 {
			t.Errorf("the wiped member's last index = %d before readmission, want 0",
				lost.tier.raft.LastIndex())
		}

		// Remove the old registration and enroll the member anew. It catches up before it can vote.
		leader = c.leader("")
		for _, r := range leader.tier.Registered() {
			if r.Name == lost.name {
				if err := leader.tier.SetRank(r.Number, RankRemoved); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := leader.tier.Remove(lost.name); err != nil {
			t.Fatal(err)
		}
		if err := leader.tier.Enroll(lost.name, lost.tier.cfg.Identity); err != nil {
			t.Fatal(err)
		}
		addr, _ := c.addr(lost.name)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := leader.tier.Add(
			ctx, Server{Name: lost.name, Address: addr, Voter: true},
		); err != nil {
			t.Fatal(err)
		}
		c.ready(lost)
		if err := lost.tier.WaitZxid(ctx, leader.tier.tree.Zxid()); err != nil ||
			snapshotOf(t, lost) != snapshotOf(t, leader) {
			t.Errorf("WaitZxid at the readmitted member = %v, want nil and the leader's tree", err)
		}
	})
}

// A new member remains a non-voter until it has caught up, so that it cannot stall the quorum.
func TestAddPromotesMemberOnlyAfterCatchUp(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 4)
		joining := c.members[3]
		var voters []Server
		for _, m := range c.members[:3] {
			a, _ := c.addr(m.name)
			voters = append(voters, Server{Name: m.name, Address: a, Voter: true})
		}
		if err := c.members[0].tier.Bootstrap(voters); err != nil {
			t.Fatal(err)
		}
		for _, m := range c.members[:3] {
			c.ready(m)
		}
		leader := c.leader("")
		c.stop(joining)
		addr, _ := c.addr(joining.name)
		add := func(timeout time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			return leader.tier.Add(ctx, Server{Name: joining.name, Address: addr, Voter: true})
		}
		if err := add(10 * time.Second); err == nil {
			t.Error("Add of a stopped member succeeded, want an error")
		}
		votes := func() (yes bool) {
			for _, s := range leader.tier.Servers() {
				yes = yes || s.Name == joining.name && s.Voter
			}
			return yes
		}
		if votes() {
			t.Fatal("the stopped member is a voter, want a non-voter")
		}
		mustCreate(t, leader.tier, 0, "/meanwhile", tiers.Persistent)
		c.start(joining)
		if err := add(time.Minute); err != nil || !votes() {
			t.Fatalf("Add of the running member = %v, want nil and a promotion", err)
		}
		if _, err := joining.tier.ReadLocal(
			tiers.Query{Path: "/meanwhile", Want: tiers.WantData},
		); err != nil {
			t.Errorf("ReadLocal(/meanwhile) at the new voter = %v, want success", err)
		}
	})
}
