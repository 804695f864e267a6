package coord

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// fillableCluster is a cluster whose members' disks a test can fill.
type fillableCluster struct {
	*testNetwork
	nodes []*Node
	full  sync.Map // by member name
}

func newFillableCluster(w *testNetwork, voters int) *fillableCluster {
	c := &fillableCluster{testNetwork: w}
	for range voters {
		c.add(Config{BootstrapExpect: voters})
	}
	ready(w.t, c.nodes...)
	return c
}

func (c *fillableCluster) add(cfg Config) *Node {
	cfg.Name, cfg.Dir = fmt.Sprint("m", len(c.nodes)), c.t.TempDir()
	cfg.ClientAddress = fmt.Sprintf("127.0.0.%d:2181", len(c.nodes)+1)
	for _, n := range c.nodes {
		cfg.Join = append(cfg.Join, n.Addr().String())
	}
	cfg.strongParts = func(s *strong.Config) {
		s.Space = func() (free, total uint64, err error) {
			if _, full := c.full.Load(cfg.Name); full {
				return 20 << 20, 1 << 30, nil
			}
			return 1 << 29, 1 << 30, nil
		}
	}
	c.nodes = append(c.nodes, c.addNode(cfg))
	return c.nodes[len(c.nodes)-1]
}

func (c *fillableCluster) fill(n *Node) {
	c.full.Store(n.Name(), nil)
	until(c.t, n.Name()+" reports its full disk", func() bool { return n.member().problem() != "" })
}

func (c *fillableCluster) reconfig(at *Node, r tiers.Reconfig) error {
	r.Version, r.Caller = tiers.AnyConfig, super
	return second(at.Reconfig(c.t.Context(), r))
}

func TestHealthyVoterKeepsVoteIfOthersCannotWrite(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		c := newFillableCluster(w, 3)
		awaitPublished(t, c.nodes[0], c.nodes...)
		leader, others := leaderOf(t, c.nodes)
		follower, full := others[0], others[1]
		c.fill(full)
		for _, n := range []*Node{leader, follower} {
			for name, change := range map[string]func() error{
				"Leave":           func() error { return n.Leave(t.Context(), false) },
				"demotion":        func() error { return full.ChangeMember(t.Context(), n.Name(), DemoteMember, false) },
				"reconfig remove": func() error { return c.reconfig(full, tiers.Reconfig{Leaving: number(n)}) },
				"reconfig observer": func() error {
					return c.reconfig(full, tiers.Reconfig{Joining: spec(n, number(n), "observer")})
				},
			} {
				err := change()
				if !errors.Is(err, tiers.ErrNewConfigNoQuorum) || !strings.Contains(err.Error(), full.Name()+": disk") {
					t.Fatalf("%s of %s = %v, want ErrNewConfigNoQuorum for the disk of %s",
						name, n.Name(), err, full.Name())
				}
			}
		}
		if got := votersOf(leader); len(got) != 3 || !leader.member().strong.Leads() {
			t.Errorf("voters = %v, want all three under the same leader", got)
		}
		do(t, leader.Tier(), 0, create("/written", tiers.Persistent))

		failOnError(t, leader.ChangeMember(t.Context(), follower.Name(), DemoteMember, true))
		// Neither a promotion nor the removal of a non-voter takes a vote.
		failOnError(t, leader.ChangeMember(t.Context(), follower.Name(), PromoteMember, false))
		failOnError(t, leader.ChangeMember(t.Context(), follower.Name(), DemoteMember, true))
		failOnError(t, follower.Leave(t.Context(), false))
	})
}

// The first removal leaves voters that still cannot write, but it is a step toward the repair.
func TestUnhealthyVotersMayLeave(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		c := newFillableCluster(w, 3)
		leader, others := leaderOf(t, c.nodes)
		c.fill(others[0])
		c.fill(others[1])
		failOnError(t, others[0].Leave(t.Context(), false))
		failOnError(t, leader.ChangeMember(t.Context(), others[1].Name(), DemoteMember, false))
		if got := votersOf(leader); !slices.Equal(got, []string{leader.Name()}) {
			t.Errorf("voters = %v, want only %s", got, leader.Name())
		}
	})
}

func TestReconfigChecksHealthOfResultingVoters(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		c := newFillableCluster(w, 5)
		awaitPublished(t, c.nodes[0], c.nodes...)
		leader, others := leaderOf(t, c.nodes)
		stays, healthy, full, alsoFull := others[0], others[1], others[2], others[3]
		c.fill(full)
		c.fill(alsoFull)
		reconfigure(t, leader, tiers.Reconfig{
			Leaving: strings.Join([]string{number(healthy), number(full), number(alsoFull)}, ","),
		})

		// A member outside the configuration reveals its full disk only after it has been added.
		err := c.reconfig(leader, tiers.Reconfig{
			Leaving: number(stays), Joining: spec(full, number(full), "participant"),
		})
		if !errors.Is(err, tiers.ErrNewConfigNoQuorum) {
			t.Errorf("exchange for a member with a full disk = %v, want ErrNewConfigNoQuorum", err)
		}
		if got := votersOf(leader); !slices.Contains(got, stays.Name()) {
			t.Errorf("voters = %v, want them to include %s", got, stays.Name())
		}
		reconfigure(t, leader, tiers.Reconfig{
			Leaving: number(stays), Joining: spec(healthy, number(healthy), "participant"),
		})
	})
}
