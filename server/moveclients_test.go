package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/agent/agentconn"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
)

const (
	movedDirectory = "/services/shop"
	movedZnode     = movedDirectory + "/primary"
	// ownerTimeout ends a session before a partitioned member would disconnect all its clients.
	ownerTimeout = 4 * time.Second
)

// moveEndpoints lists a node of each kind in the simulation of newMoveSimulation.
var moveEndpoints = map[string]int{"member": 2, "relay": 3, "agent behind the relay": 4}

func newMoveSimulation(t *testing.T) simulation {
	s := newSimulation(t, sessionorder.Scenario{Members: 3, Relays: 1, Agents: 1})
	s.put(t, 0, movedDirectory, "")
	s.put(t, 0, "/services/other", "")
	<-time.After(5 * time.Second)
	return s
}

func moveOfDirectory(tier string) coord.RouteChange {
	return coord.RouteChange{Move: true, Set: []coord.Route{{Prefix: movedDirectory, Tier: tier}}}
}

// changeRoutes applies a route change, and gives the agents time to receive it.
func (s simulation) changeRoutes(t *testing.T, change coord.RouteChange) {
	t.Helper()
	if _, err := s.Node(0).ChangeRoutes(t.Context(), change); err != nil {
		t.Fatalf("change the routes: %v", err)
	}
	<-time.After(2 * time.Second)
}

// watchRecursively connects a client that has a recursive watch on path.
func (s simulation) watchRecursively(t *testing.T, node int, path string) *zkclient.Conn {
	t.Helper()
	conn, replies := s.connect(t, node, zkclient.Session{}), make(chan zkclient.Reply, 1)
	conn.Send(jute.OpAddWatch, jute.AppendInt(jute.AppendString(nil, path), jute.AddRecursive),
		func(r zkclient.Reply) { replies <- r })
	if r := <-replies; !r.OK() {
		t.Fatalf("addWatch %s = %v, want OK", path, &r)
	}
	return conn
}

func countEvents(conn *zkclient.Conn) *atomic.Int64 {
	n := new(atomic.Int64)
	conn.OnEvent(func(jute.WatcherEvent) { n.Add(1) })
	return n
}

func TestMoveKeepsUnrelatedClientsConnected(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newMoveSimulation(t)
		conns, events := make(map[string]*zkclient.Conn), make(map[string]*atomic.Int64)
		for kind, node := range moveEndpoints {
			holder := s.connect(t, node, zkclient.Session{})
			wantCode(t, holder, createOp(fmt.Sprint("/leader", node), true), jute.CodeOK)
			conns["lock holder at the "+kind] = holder
			for _, path := range []string{"/app", "/services/other"} {
				name := fmt.Sprintf("watcher of %s at the %s", path, kind)
				conns[name] = s.watchRecursively(t, node, path)
				events[name] = countEvents(conns[name])
			}
		}
		for _, tier := range []string{coord.TierStrong, coord.TierReadonly, coord.TierEventual} {
			s.changeRoutes(t, moveOfDirectory(tier))
			s.put(t, 0, "/app", tier)
			s.put(t, 0, "/services/other", tier)
			<-time.After(2 * time.Second)
			for name, conn := range conns {
				if err := conn.Lost(); err != nil {
					t.Errorf("the switch to %s disconnected the %s: %v", tier, name, err)
				}
			}
			for name, n := range events {
				if got := n.Swap(0); got != 1 {
					t.Errorf("after the switch to %s, the %s has %d events, want 1", tier, name, got)
				}
			}
		}
	})
}

// The agents cache the directory before the move, so their feeds must switch trees.
func TestOneShotWatchAndCacheFollowMove(t *testing.T) {
	t.Parallel()
	for from, to := range map[string]string{
		coord.TierEventual: coord.TierReadonly, coord.TierReadonly: coord.TierEventual,
	} {
		t.Run("to "+to, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) { testOneShotWatchAndCacheFollowMove(t, from, to) })
		})
	}
}

func testOneShotWatchAndCacheFollowMove(t *testing.T, from, to string) {
	s := newMoveSimulation(t)
	s.put(t, 0, movedZnode, "before")
	s.changeRoutes(t, moveOfDirectory(from))
	conns, events := make(map[string]*zkclient.Conn), make(map[string]*atomic.Int64)
	for kind, node := range moveEndpoints {
		conns[kind] = s.connect(t, node, zkclient.Session{})
		events[kind] = countEvents(conns[kind])
	}
	reread := func(wantEvents int64, value string) {
		t.Helper()
		for kind, conn := range conns {
			if got := events[kind].Swap(0); got != wantEvents {
				t.Errorf("events at the %s before reading %q = %d, want %d", kind, value, got, wantEvents)
			}
			op := jute.NodeOp{Op: jute.OpGetData, Path: movedZnode, Watch: true}
			if r := wantCode(t, conn, op, jute.CodeOK); !bytes.Contains(r.Body, []byte(value)) {
				t.Errorf("getData at the %s = %.20q, want %q", kind, r.Body, value)
			}
		}
		<-time.After(2 * time.Second)
	}
	reread(0, "before")
	s.changeRoutes(t, moveOfDirectory(to))
	reread(1, "before")
	s.put(t, 0, movedZnode, "after")
	<-time.After(2 * time.Second)
	reread(1, "after")

	s.Partition([]int{0, 1, 2}, []int{3, 4})
	<-time.After(5 * time.Second)
	for _, node := range []int{3, 4} {
		ctx, cancel := context.WithTimeout(t.Context(), outageTimeout)
		if got, _, err := s.Agent(node).Get(ctx, movedZnode); string(got) != "after" {
			t.Errorf("cached value at node %d = %q, %v, want the value from after the move", node, got, err)
		}
		cancel()
	}
}

// A member that switches late cannot report the changes that other members have made meanwhile.
func TestMoveDisconnectsClientsWithPersistentWatchesOnMovedZnodes(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newMoveSimulation(t)
		for _, tier := range []string{coord.TierStrong, coord.TierEventual} {
			conns := make(map[string]*zkclient.Conn)
			for kind, node := range moveEndpoints {
				for _, path := range []string{"/", "/services", movedDirectory, movedZnode} {
					conns[fmt.Sprintf("%s at the %s", path, kind)] = s.watchRecursively(t, node, path)
				}
			}
			s.changeRoutes(t, moveOfDirectory(tier))
			for name, conn := range conns {
				if conn.Lost() == nil {
					t.Errorf("after the move to %s, the watcher of %s is connected, want a disconnect",
						tier, name)
				}
			}
		}
	})
}

func TestHidingZnodesDisconnectsClients(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newMoveSimulation(t)
		idle := s.connect(t, 2, zkclient.Session{})
		watcher := s.watchRecursively(t, 4, movedDirectory)
		s.changeRoutes(t, coord.RouteChange{
			Hide: true, Set: []coord.Route{{Prefix: "/services", Tier: coord.TierStrong}},
		})
		if idle.Lost() == nil {
			t.Error("the member's client is connected, want a disconnect")
		}
		if watcher.Lost() == nil {
			t.Error("the agent's watcher is connected, want a disconnect")
		}
	})
}

// wantOwnerLeavesFirst waits until the session of a partitioned owner has expired, which frees
// movedZnode, and checks that the owner has lost its connection by then.
func (s simulation) wantOwnerLeavesFirst(t *testing.T, member int, owner *zkclient.Conn) {
	t.Helper()
	polltest.Until(t, "the znode is deleted", 20*time.Millisecond, 4*outageTimeout, func() bool {
		_, _, err := s.Node(member).Get(t.Context(), movedZnode)
		return errors.Is(err, tiers.ErrNoNode)
	})
	if owner.Lost() == nil {
		t.Error("the znode is free while its owner is connected, want a disconnect first")
	}
}

func TestOwnerOfMovedZnodeStaysConnectedUntilItsLeaseEnds(t *testing.T) {
	t.Parallel()
	for kind, node := range moveEndpoints {
		if longtest.Level1() && kind == "relay" {
			continue
		}
		t.Run(kind, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				s := newMoveSimulation(t)
				owner := s.connect(t, node, zkclient.Session{Timeout: ownerTimeout})
				wantCode(t, owner, createOp(movedZnode, true), jute.CodeOK)
				s.changeRoutes(t, moveOfDirectory(coord.TierStrong))
				<-time.After(2 * ownerTimeout)
				if err := owner.Lost(); err != nil {
					t.Fatalf("the move disconnected the owner: %v", err)
				}
				s.Isolate(node)
				s.wantOwnerLeavesFirst(t, 0, owner)
			})
		})
	}
}

// The agent receives no heartbeat response after the new routes.
func TestOwnerOfMovedZnodeIsGuardedOnceItsAgentHasNewRoutes(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		s := newOutageSimulation(t)
		s.put(t, 0, movedDirectory, "")
		<-time.After(2 * time.Second)
		owner := s.connect(t, agentIndex, zkclient.Session{Timeout: ownerTimeout})
		wantCode(t, owner, createOp(movedZnode, true), jute.CodeOK)
		<-time.After(1300 * time.Millisecond) // the move must not coincide with a heartbeat
		rerouted := agentconn.Of(s.Agent(agentIndex)).Client.Rerouted()
		go func() {
			<-rerouted
			s.net.Partition([]string{s.Host(agentIndex)}, []string{s.Host(0), s.Host(1), s.Host(2)})
		}()
		s.changeRoutes(t, moveOfDirectory(coord.TierStrong))
		s.wantOwnerLeavesFirst(t, 0, owner)
	})
}

// The owner's member confirms the copy, and is partitioned before it receives the new routes.
func TestOwnerOfMovedZnodeIsGuardedAtMemberThatMissesSwitch(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		s := newMoveSimulation(t)
		leader := s.Leader()
		late, other := (leader+1)%3, (leader+2)%3
		owner := s.connect(t, late, zkclient.Session{Timeout: ownerTimeout})
		wantCode(t, owner, createOp(movedZnode, true), jute.CodeOK)
		<-time.After(2 * time.Second) // the znode reaches the leader
		s.net.SetLinkDelay(s.Host(leader), s.Host(late), 50*time.Millisecond, 50*time.Millisecond)
		rerouted := s.Node(leader).Rerouted()
		go func() {
			<-rerouted
			s.net.Partition([]string{s.Host(late)}, []string{s.Host(leader), s.Host(other)})
		}()
		var move sync.WaitGroup
		defer move.Wait()
		move.Go(func() { // its cleanup waits for the partitioned member
			_, _ = s.Node(leader).ChangeRoutes(t.Context(), moveOfDirectory(coord.TierStrong))
		})
		s.wantOwnerLeavesFirst(t, leader, owner)
		for node, want := range map[int]string{leader: coord.TierStrong, late: coord.TierEventual} {
			if got := s.Node(node).Tier().Contract(movedZnode).Tier; got != want {
				t.Errorf("tier at member %d = %s, want %s", node, got, want)
			}
		}
	})
}
