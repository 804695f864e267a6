package shard_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// pendingFor returns the shards of the pending moves to the named instance.
func pendingFor(s *shard.Status, name string) (shards []int) {
	for _, m := range s.Moves {
		if m.To == name {
			shards = append(shards, m.Shard)
		}
	}
	return shards
}

// The instance a is the coordinator, so its crash leaves the group without one for some time.
func TestCopiesOfCrashedInstanceArePendingUntilSuccessorLoadsThem(t *testing.T) {
	withAgents(t, func(t *testing.T, g *agentGroup) {
		cfg := shard.Config{Spec: shard.Spec{Shards: 4, Secondaries: 1}, RestartGrace: time.Minute}
		for _, name := range []string{"a", "b"} {
			g.join(name, cfg)
			clustertest.Advance(10 * time.Second)
		}
		for _, name := range []string{"b", "a"} {
			g.take()
			g.crashAndRestart(name, cfg)
			clustertest.Advance(100 * time.Millisecond)
			inspect := func() *shard.Status {
				status, err := shard.Inspect(t.Context(), g.Node(0), path)
				if err != nil {
					t.Fatal(err)
				}
				return status
			}
			moves := inspect().Moves
			if len(moves) != 4 || moves[0].To != name || moves[0].Reason != "restart" {
				t.Fatalf("moves after %s has joined again = %+v, want its 4 copies", name, moves)
			}
			polltest.Until(t, "no move is pending", 50*time.Millisecond, time.Minute, func() bool {
				return len(inspect().Moves) == 0
			})
			if loads, _ := g.take(); loads != 4 {
				t.Errorf("%s loaded %d copies while moves were pending, want 4", name, loads)
			}
			clustertest.Advance(10 * time.Second)
		}
	})
}

func TestCopiesOfClosedInstanceArePendingUntilTheyArePassedOn(t *testing.T) {
	for name, c := range map[string]struct {
		grace     time.Duration
		unhealthy bool // otherwise, the group has no coordinator
	}{
		"no coordinator":                  {grace: time.Minute},
		"no coordinator, no grace period": {},
		"unhealthy successor":             {grace: time.Minute, unhealthy: true},
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, shard.Spec{Shards: 3}, func(t *testing.T, g *group) {
				cfg := shard.Config{Replica: loadsIn(time.Second), RestartGrace: c.grace}
				old := g.join("a", cfg)
				g.expect(g.router(), "a:3")
				if c.unhealthy {
					cfg.Healthy = func(context.Context) error { return errors.New("warming up") }
					old.Close()
				} else {
					defer g.blockElection(func() { old.Close() })()
				}
				g.join("a", cfg)
				g.join("other", shard.Config{})
				clustertest.Advance(5 * time.Second)
				s := g.status()
				if got := pendingFor(s, "a"); !slices.Equal(got, []int{0, 1, 2}) || len(s.Moves) != 3 {
					t.Errorf("moves = %+v, want one to a for each shard", s.Moves)
				}
			})
		})
	}
}

// blockElection holds the coordinator's mutex until resign is called. The group must have one
// instance, which stop removes.
func (g *group) blockElection(stop func()) (resign func()) {
	g.t.Helper()
	node := g.node("blocker")
	time.AfterFunc(time.Second, stop)
	term, err := lock.NewElection(node, path+"/shard-coordinator").Campaign(g.t.Context(), nil)
	if err != nil {
		g.t.Fatal(err)
	}
	clustertest.Advance(time.Second)
	return func() { term.Resign(g.t.Context()); node.Leave() }
}
