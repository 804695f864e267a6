package server

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/internal/zkhost"
)

// learnerCounts holds the counts of the AdminServer commands "monitor" and "observers".
type learnerCounts struct {
	Learners        int `json:"learners"`
	Followers       int `json:"followers"`
	SyncedFollowers int `json:"synced_followers"`
	SyncedObservers int `json:"synced_observers"`
	Listed          int `json:"-"`
}

func wantLearners(t *testing.T, s *Server, when string, want learnerCounts) {
	t.Helper()
	run := func(name string) []byte {
		fields, err := s.command(name, nil)
		if err != nil {
			t.Fatal(err)
		}
		b, err := fields.MarshalJSON()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	polltest.UntilNoError(t, "the counts "+when, time.Second, 20*time.Second, func() error {
		got := learnerCounts{Listed: strings.Count(string(run("observers")), `"id"`)}
		if err := json.Unmarshal(run("monitor"), &got); err != nil {
			return err
		}
		if got != want {
			return fmt.Errorf("got %+v, want %+v", got, want)
		}
		return nil
	})
}

func TestLeaderCountsOnlyLearnersInContact(t *testing.T) {
	t.Parallel()
	type fault func(t *testing.T, c *coordtest.Cluster, leader, victim int) (repair func())
	for name, test := range map[string]struct {
		inject    fault
		connected int // 1 if the victim is still a learner
	}{
		"crash": {inject: func(_ *testing.T, c *coordtest.Cluster, _, victim int) func() {
			c.Crash(victim)
			return func() { c.Restart(victim) }
		}},
		"pause": {inject: func(_ *testing.T, c *coordtest.Cluster, _, victim int) func() {
			c.Pause(victim)
			return func() { c.Resume(victim) }
		}},
		// Gossip still reaches the victim through the other members.
		"partition": {inject: func(_ *testing.T, c *coordtest.Cluster, leader, victim int) func() {
			c.Cut(leader, victim)
			c.Cut(victim, leader)
			return c.Heal
		}},
		"lag": {connected: 1, inject: func(t *testing.T, c *coordtest.Cluster, leader, victim int) func() {
			disk := c.Network(victim).(*clustertest.Machine).Disk()
			healthy := disk.Faults()
			disk.Set(simdisk.Faults{Stall: true})
			if _, err := c.Node(leader).Put(t.Context(), "/x", nil); err != nil {
				t.Fatal(err)
			}
			return func() { disk.Set(healthy) }
		}},
	} {
		for _, role := range []coord.Role{coord.Voter, coord.Replica} {
			if longtest.Level1() && (role == coord.Voter) != (name == "partition") {
				continue
			}
			t.Run(name+" of a "+string(role), func(t *testing.T) {
				faketime.Test(t, func(t *testing.T) {
					c := seeded.NewCluster(t, 3)
					victim := c.AddMember(func(cfg *coord.Config) { cfg.Role = coord.Replica })
					leader := c.Leader()
					n := 2 + test.connected
					faulty := learnerCounts{n, n, 2, 0, 0}
					if role == coord.Voter {
						victim, faulty = (leader+1)%3, learnerCounts{n, n, 1, 1, 1}
					}
					s, err := Listen(Config{})
					if err != nil {
						t.Fatal(err)
					}
					defer s.Close()
					s.zkListener, err = c.Network(leader).Listen(c.Host(leader) + simulatedClientPort)
					if err != nil {
						t.Fatal(err)
					}
					if err := s.adopt(c.Node(leader)); err != nil {
						t.Fatal(err)
					}
					healthy := learnerCounts{3, 3, 2, 1, 1}
					wantLearners(t, s, "at the start", healthy)
					repair := test.inject(t, c, leader, victim)
					wantLearners(t, s, "during the fault", faulty)
					repair()
					wantLearners(t, s, "after the repair", healthy)
				})
			})
		}
	}
}

func TestDemotedMemberReportsThatItHasNoVote(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 2)
		node := c.Node(1 - c.Leader())
		for _, step := range []struct {
			change coord.MemberChange
			mode   string
		}{{coord.DemoteMember, "observer"}, {coord.PromoteMember, "follower"}} {
			polltest.UntilNoError(t, string(step.change), time.Second, 10*time.Second, func() error {
				return node.ChangeMember(t.Context(), node.Name(), step.change, false)
			})
			polltest.UntilNoError(t, "the mode "+step.mode, time.Second, 10*time.Second, func() error {
				_, votes := entryOf(node).Sessions().Member()
				if got := zkhost.New(node.Tier(), nil).Info().Mode; got != step.mode || votes != (got == "follower") {
					return fmt.Errorf("mode = %s, and receives all heartbeats = %v", got, votes)
				}
				return nil
			})
		}
	})
}
