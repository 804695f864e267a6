package server

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
)

// newElectionSimulation returns three members with ACL inheritance, and for each an agent that
// caches /services.
func newElectionSimulation(t *testing.T) simulation {
	c := seeded.NewCluster(t, 3,
		coordtest.Configure(func(_ int, cfg *coord.Config) { cfg.InitialACLInherit = true }))
	member := 0
	s := simulate(t, sessionorder.Scenario{Members: 3, Agents: 3, Mirror: []string{"/services"}}, c,
		func(cfg *agent.Config) {
			cfg.Members = []string{c.Host(member%3) + simulatedPeerPort}
			member++
		})
	<-time.After(5 * time.Second)
	s.net.SetDelay(100*time.Microsecond, time.Millisecond)
	for from := range 3 { // a create reaches its agent's cache before any rival
		for to := range 3 {
			s.net.SetLinkDelay(c.Host(from), c.Host(to), 20*time.Millisecond, 40*time.Millisecond)
		}
	}
	return s
}

// wantOneWinner runs several elections, each in a new directory, among the given nodes.
func (s simulation) wantOneWinner(
	t *testing.T, name string, nodes []int, wins func(node int, dir string) bool,
) {
	t.Helper()
	for round := range 10 {
		dir := fmt.Sprint("/services/", name, round)
		s.put(t, 0, dir, "")
		<-time.After(time.Second)
		var winners atomic.Int32
		var contenders sync.WaitGroup
		for _, node := range nodes {
			contenders.Go(func() {
				if wins(node, dir) {
					winners.Add(1)
				}
			})
		}
		contenders.Wait()
		if n := winners.Load(); n != 1 {
			t.Errorf("the election in %s has %d winners, want 1", dir, n)
		}
	}
}

func TestElectionOnEventualRouteHasOneWinner(t *testing.T) {
	for name, nodes := range map[string][]int{"members": {0, 1, 2}, "agents": {3, 4, 5}} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				s := newElectionSimulation(t)
				testZooKeeperElections(t, s, nodes)
				testGoElections(t, s, nodes)
			})
		})
	}
}

func testZooKeeperElections(t *testing.T, s simulation, nodes []int) {
	conns := make(map[int]*zkclient.Conn)
	for _, node := range nodes {
		conns[node] = s.connect(t, node, zkclient.Session{})
	}
	s.wantOneWinner(t, "named", nodes, func(node int, dir string) bool {
		op := createOp(dir+"/leader", true)
		op.Data = fmt.Append(nil, node)
		created := conns[node].Do(t.Context(), op)
		read := conns[node].Do(t.Context(), jute.NodeOp{Op: jute.OpGetData, Path: op.Path})
		isOwn := slices.Equal(jute.NewDecoder(read.Body).Buffer(), op.Data)
		if !read.OK() || isOwn != created.OK() {
			t.Errorf("create = %v, then getData = %v with own data %v; want the winner's znode",
				&created, &read, isOwn)
		}
		return created.OK()
	})
	s.wantOneWinner(t, "numbered", nodes, func(node int, dir string) bool {
		op := createOp(dir+"/json.info_", true)
		op.Flags = int32(tiers.EphemeralSequential)
		created := conns[node].Do(t.Context(), op)
		listed := conns[node].Do(t.Context(), jute.NodeOp{Op: jute.OpGetChildren, Path: dir})
		if !created.OK() || !listed.OK() {
			t.Errorf("create = %v, getChildren = %v; want success", &created, &listed)
			return false
		}
		own := path.Base(jute.NewDecoder(created.Body).String())
		return own == slices.Min(jute.NewDecoder(listed.Body).Strings())
	})
}

func testGoElections(t *testing.T, s simulation, nodes []int) {
	tree := func(node int) data.Tree {
		if node < 3 {
			return s.Node(node)
		}
		return s.Agent(node)
	}
	succeeded := func(err error) bool {
		if err != nil && !errors.Is(err, tiers.ErrNodeExists) {
			t.Errorf("write = %v, want nil or ErrNodeExists", err)
		}
		return err == nil
	}
	s.wantOneWinner(t, "create", nodes, func(node int, dir string) bool {
		_, _, err := data.Create(t.Context(), tree(node), dir+"/new/leader", nil)
		return succeeded(err)
	})
	s.wantOneWinner(t, "missing", nodes, func(node int, dir string) bool {
		_, err := data.Put(t.Context(), tree(node), dir+"/leader", nil, data.IfMissing())
		return succeeded(err)
	})
}

// The agent's cache has the new znode when the response arrives, but lacks a concurrent name that
// the member has received since.
func TestCachedListingAfterSequentialCreateShowsRivals(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const dir = "/services/election"
		s := newElectionSimulation(t)
		s.net.SetDelay(time.Microsecond, time.Microsecond)
		for _, link := range [][2]int{{0, 1}, {1, 0}, {0, 2}, {2, 0}, {1, 2}, {2, 1}} {
			s.net.SetLinkDelay(s.Host(link[0]), s.Host(link[1]), 20*time.Millisecond, 20*time.Millisecond)
		}
		s.put(t, 0, dir, "")
		<-time.After(time.Second)
		create := func(tree data.Tree) string {
			created, _, err := data.Create(t.Context(), tree, dir+"/host_", nil, data.Sequential())
			if err != nil {
				t.Error(err)
			}
			return path.Base(created)
		}

		rival := make(chan string, 1)
		go func() {
			<-time.After(19900 * time.Microsecond) // just before the agent's create arrives
			rival <- create(s.Node(1))
		}()
		go func() {
			<-time.After(39800 * time.Microsecond)
			s.put(t, 0, "/services/other", "") // the feed pauses after this update
		}()
		own := create(s.Agent(3))
		listed, err := data.Children(t.Context(), s.Agent(3), dir)
		if other := <-rival; !slices.Contains(listed, other) {
			t.Errorf("children after the create of %s = %v, %v; want %s too", own, listed, err, other)
		}
	})
}

func TestPutAndMultiDoNotWaitForOtherMembers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newElectionSimulation(t)
		conn, began := s.connect(t, 3, zkclient.Session{}), time.Now()
		if _, err := data.Put(t.Context(), s.Agent(3), "/services/new/put", nil); err != nil {
			t.Fatal(err)
		}
		op, done := createOp("/services/multi", false), make(chan zkclient.Reply, 1)
		conn.Send(jute.OpMulti, jute.AppendMulti(nil, []jute.NodeOp{op}),
			func(r zkclient.Reply) { done <- r })
		if r := <-done; !r.OK() {
			t.Fatalf("multi = %v, want success", &r)
		}
		if took := time.Since(began); took >= 40*time.Millisecond {
			t.Errorf("the writes took %v, want less than a round trip between members", took)
		}
	})
}

// The agent loses the response, and finds a znode with the same data when it resends the create.
func TestResentCreateDoesNotClaimRivalsZnode(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const leader = "/services/leader"
		s := newElectionSimulation(t)
		if _, _, err := data.Create(t.Context(), s.Node(1), leader, nil); err != nil {
			t.Fatal(err)
		}
		s.Cut(0, 3)
		done := make(chan error)
		go func() {
			_, _, err := data.Create(t.Context(), s.Agent(3), leader, nil)
			done <- err
		}()
		<-time.After(100 * time.Millisecond)
		s.net.Reset(s.Host(0), s.Host(3))
		s.Heal()
		if err := <-done; !errors.Is(err, tiers.ErrUnknownOutcome) {
			t.Errorf("second create = %v, want ErrUnknownOutcome", err)
		}
	})
}
