package sessionorder

import (
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Scenario describes one run. Its nodes are numbered from 0: members, then relays, then agents.
// Agents connect to the relays if there are any, except for the first DirectAgents of them.
type Scenario struct {
	Seed                    uint64
	Members, Relays, Agents int
	DirectAgents            int
	// Mirror lists subtrees that agents may cache permanently, so that caches outlive failovers.
	Mirror []string
	Stress Stress

	routes []string
	faults int // the number of faults
	// protected makes all znodes below the routes accessible only with digest credentials.
	protected bool

	// zookeeper makes the clients avoid two cases in which ZooKeeper 3.8 itself breaks the rules
	// when a session moves with writes in flight. It matches commits to requests by session and
	// xid, so xids must not restart. And it fences a session's previous server instead of its
	// previous connection, so the session must not return to that server.
	zookeeper bool
}

// NewScenario derives a scenario from a seed. Any 12 consecutive seeds cover every combination of
// topology and routes, and every fifth seed has no faults.
func NewScenario(seed uint64) Scenario {
	s := Scenario{Seed: seed, Members: 3, faults: 3, protected: seed%7 < 2}
	s.routes = [][]string{
		{strongRoute, readonlyRoute, eventualRoute}, {strongRoute}, {readonlyRoute},
		{strongRoute, readonlyRoute},
	}[seed%4]
	switch seed % 3 {
	case 1:
		s.Agents = 2
	case 2:
		s.Relays, s.Agents = 1, 2
	}
	if seed%5 == 0 {
		s.faults = 0
	}
	if s.eventual() && s.Agents > 0 && seed%16 == 0 {
		s.Members = 1
	}
	if s.Agents > 0 && seed%11 < 4 {
		s.Mirror = []string{readonlyRoute, eventualRoute}
	}
	return s
}

// ForZooKeeper adapts the scenario to a ZooKeeper ensemble with the given number of servers.
func (s Scenario) ForZooKeeper(servers int) Scenario {
	return Scenario{
		Seed: s.Seed, Members: servers, routes: []string{strongRoute, readonlyRoute},
		faults: s.faults, zookeeper: true,
	}
}

// HasOfflineAgents reports whether faults can take an agent offline that caches a readonly route.
func (s Scenario) HasOfflineAgents() bool {
	return s.Agents > 0 && s.faults > 0 && slices.Contains(s.routes, readonlyRoute)
}

// eventual reports whether the scenario uses an eventual route.
func (s Scenario) eventual() bool { return slices.Contains(s.routes, eventualRoute) }

// oneReplica reports whether one member serves the eventual route to all clients, and never
// crashes. Otherwise agents fail over between replicas; see [Source].
func (s Scenario) oneReplica() bool { return s.eventual() && (s.Agents == 0 || s.Members == 1) }

// Nodes returns the number of nodes.
func (s Scenario) Nodes() int { return s.Members + s.Relays + s.Agents }

// Upstream returns the nodes to which a relay or agent connects, or which a member joins.
func (s Scenario) Upstream(node int) []int {
	if s.Relays > 0 && node >= s.Members+s.Relays+s.DirectAgents {
		return interval(s.Members, s.Members+s.Relays)
	}
	return interval(0, s.Members)
}

// endpoints returns the nodes to which clients connect. With agents, they include one member.
func (s Scenario) endpoints() []int {
	if s.Agents == 0 && !s.eventual() {
		return interval(0, s.Members)
	}
	agents := interval(s.Nodes()-s.Agents, s.Nodes())
	return slices.Concat([]int{0}, agents, agents)
}

func (s Scenario) connectionLifetime() time.Duration {
	if s.faults == 0 {
		return time.Second
	}
	return 15 * time.Second
}

func (s Scenario) String() string {
	return fmt.Sprintf("seed %d: %d members, %d relays, %d agents, routes %v, %d faults, ACLs %t",
		s.Seed, s.Members, s.Relays, s.Agents, s.routes, s.faults, s.protected)
}

// interval returns the integers from low up to, but not including, high.
func interval(low, high int) (all []int) {
	for i := low; i < high; i++ {
		all = append(all, i)
	}
	return all
}

// Search selects the seeds to run.
type Search struct {
	first, count uint64
	duration     time.Duration
	parallel     int
}

// NewSearch returns a search that is configured by command-line flags, with the given defaults.
func NewSearch(flags *flag.FlagSet, seeds uint64, parallel int) *Search {
	s := new(Search)
	flags.Uint64Var(&s.first, "order.seed", 1, "first seed; 0 derives it from the clock")
	flags.Uint64Var(&s.count, "order.seeds", seeds, "number of consecutive seeds")
	flags.DurationVar(&s.duration, "order.time", 0,
		"run new seeds for this long, instead of -order.seeds")
	flags.IntVar(&s.parallel, "order.parallel", parallel, "maximum number of concurrent runs")
	return s
}

// Each calls test in a subtest for each seed's scenario.
func (s *Search) Each(t *testing.T, test func(*testing.T, Scenario)) {
	if s.count == 0 && s.duration == 0 {
		t.Skip("no seeds: set -order.seeds or -order.time")
	}
	first, start := s.first, time.Now()
	if first == 0 {
		first = uint64(start.UnixMilli())
	}
	var started atomic.Uint64
	var workers sync.WaitGroup
	for range max(1, s.parallel) {
		workers.Go(func() {
			for s.duration == 0 || time.Since(start) < s.duration {
				i := started.Add(1) - 1
				if s.duration == 0 && i >= s.count {
					break
				}
				t.Run(fmt.Sprint(first+i), func(t *testing.T) { test(t, NewScenario(first+i)) })
			}
		})
	}
	workers.Wait()
}
