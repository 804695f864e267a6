package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

const (
	outageService = "/services/api"
	outageTimeout = 10 * time.Second
)

// newOutageSimulation returns three members and an agent that have outageService.
func newOutageSimulation(t *testing.T) simulation {
	s := newSimulation(t, sessionorder.Scenario{Members: 3, Agents: 1})
	s.put(t, 0, outageService, "")
	<-time.After(5 * time.Second)
	return s
}

// connect opens or resumes a session at a node, and keeps it alive until the connection closes.
func (s simulation) connect(t *testing.T, node int, session zkclient.Session) *zkclient.Conn {
	t.Helper()
	session.Timeout = cmp.Or(session.Timeout, outageTimeout)
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return s.Dial(ctx, node) }
	conn, err := zkclient.Dial(t.Context(), dial, "", session)
	if err != nil {
		t.Fatalf("connect to node %d: %v", node, err)
	}
	t.Cleanup(conn.Close)
	go func() {
		for conn.Lost() == nil && retry.Sleep(t.Context(), time.Second) == nil {
			conn.Send(jute.OpWhoAmI, nil, func(zkclient.Reply) {})
		}
	}()
	return conn
}

func createOp(path string, ephemeral bool) jute.NodeOp {
	op := jute.NodeOp{Op: jute.OpCreate, Path: path,
		ACL: []jute.ACL{{Perms: 31, Scheme: jute.NullString{S: "world", Valid: true}, ID: "anyone"}}}
	if ephemeral {
		op.Flags = 1
	}
	return op
}

func wantCode(t *testing.T, conn *zkclient.Conn, op jute.NodeOp, want jute.Code) zkclient.Reply {
	t.Helper()
	r := conn.Do(t.Context(), op)
	if r.Err != nil || r.Code != want {
		t.Fatalf("%v %s = %v, want %v", op.Op, op.Path, &r, want)
	}
	return r
}

func (s simulation) register(t *testing.T, node int, name string) *zkclient.Conn {
	t.Helper()
	conn := s.connect(t, node, zkclient.Session{})
	wantCode(t, conn, createOp(outageService+"/"+name, true), jute.CodeOK)
	return conn
}

// wantListed checks for the given duration that member 0 lists exactly these instances.
func (s simulation) wantListed(t *testing.T, d time.Duration, want ...string) {
	t.Helper()
	for start := time.Now(); time.Since(start) < d; <-time.After(50 * time.Millisecond) {
		if got, err := s.Node(0).Children(t.Context(), outageService); !slices.Equal(got, want) {
			t.Fatalf("instances after %v = %v, %v, want %v", time.Since(start), got, err, want)
		}
	}
}

func TestInstanceStaysListedUntilItsSessionExpires(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		s := newOutageSimulation(t)
		for name, node := range map[string]int{"holder": 0, "holder-at-agent": agentIndex} {
			wantCode(t, s.register(t, node, name), createOp("/"+name, true), jute.CodeOK)
		}
		s.register(t, 0, "sent-away")
		<-time.After(time.Second)
		s.Crash(1)
		s.Crash(2)
		<-time.After(8 * time.Second)
		late := s.register(t, 0, "unlogged")
		all := []string{"holder", "holder-at-agent", "sent-away", "unlogged"}
		s.wantListed(t, 3*outageTimeout, all...)
		s.Restart(1)
		s.wantListed(t, outageTimeout-time.Second, all...)
		s.connect(t, 1, late.Session())
		<-time.After(15 * time.Second)
		s.wantListed(t, time.Second, "unlogged")
	})
}

func TestInstanceThatExitsDuringOutageIsHidden(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newOutageSimulation(t)
		s.Crash(1)
		s.Crash(2)
		<-time.After(15 * time.Second)
		direct, throughAgent := s.register(t, 0, "a"), s.register(t, agentIndex, "b")
		s.wantListed(t, 2500*time.Millisecond, "a", "b")
		direct.Close()
		throughAgent.Close()
		<-time.After(outageTimeout + 3*time.Second)
		s.wantListed(t, time.Second)
	})
}

// The registration shares its session with a lock, whose lease ends during the outage.
func TestGoInstanceWithLockStaysListedThroughOutage(t *testing.T) {
	t.Parallel()
	for name, down := range map[string][]int{"two members": {1, 2}, "the whole network": {0, 1, 2}} {
		if longtest.Level1() && name != "two members" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				s, ctx := newOutageSimulation(t), t.Context()
				for i, node := range []discovery.Node{s.Node(0), s.Agent(agentIndex)} {
					if _, err := lock.New(node, fmt.Sprint("/locks/", i)).Acquire(ctx); err != nil {
						t.Fatal(err)
					}
					r, err := discovery.Register(ctx, node, outageService,
						discovery.Instance{ID: fmt.Sprint(i), Addr: s.Host(i) + ":80"})
					if err != nil {
						t.Fatal(err)
					}
					defer r.Abandon()
				}
				<-time.After(time.Second)
				for _, i := range down {
					s.Isolate(i)
				}
				s.wantListed(t, 40*time.Second, "0", "1")
				s.Heal()
				// Poll often enough to notice a gap of one round trip while the sessions are replaced.
				for range 20_000 {
					if got, err := s.Node(0).Children(ctx, outageService); len(got) != 2 {
						t.Fatalf("instances = %v, %v, want two", got, err)
					}
					<-time.After(200 * time.Microsecond)
				}
				s.wantListed(t, 30*time.Second, "0", "1")
			})
		})
	}
}

func TestImplicitRequestsSucceedWithoutQuorum(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		node               int
		crashed, restarted bool // the state of member 0
	}{
		"member":           {node: 0},
		"agent":            {node: agentIndex},
		"restarted member": {node: 0, crashed: true, restarted: true},
		"offline agent":    {node: agentIndex, crashed: true},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				s := newOutageSimulation(t)
				s.put(t, 0, "/app", "strong")
				change := coord.RouteChange{Set: []coord.Route{{Prefix: "/app/s", Tier: coord.TierEventual}}}
				if _, err := s.Node(0).ChangeRoutes(t.Context(), change); err != nil {
					t.Fatal(err)
				}
				<-time.After(3 * time.Second)
				getConfig := jute.NodeOp{Op: jute.OpGetData, Path: configPath, Watch: true}
				wantCode(t, s.connect(t, c.node, zkclient.Session{}), getConfig, jute.CodeOK)
				s.Crash(1)
				s.Crash(2)
				if c.crashed {
					s.Crash(0)
				}
				if c.restarted {
					s.Restart(0)
				}
				<-time.After(20 * time.Second)

				conn, start := s.connect(t, c.node, zkclient.Session{}), time.Now()
				r := wantCode(t, conn, getConfig, jute.CodeOK)
				if !c.restarted && !strings.Contains(string(r.Body), "server.") {
					t.Errorf("%s = %q, want the members", configPath, r.Body)
				}
				for _, path := range []string{"/", "/app", "/app/s", "/services"} {
					wantCode(t, conn, jute.NodeOp{Op: jute.OpExists, Path: path}, jute.CodeOK)
				}
				if !c.crashed {
					wantCode(t, conn, createOp("/app", false), jute.CodeNodeExists)
					wantCode(t, conn, createOp("/app/s/i", true), jute.CodeOK)
				}
				if took := time.Since(start); took > time.Second {
					t.Errorf("the requests took %v, want at most 1s", took)
				}
				wantCode(t, conn, jute.NodeOp{Op: jute.OpGetData, Path: "/app"}, jute.CodeConnectionLoss)
				wantCode(t, conn, jute.NodeOp{Op: jute.OpExists, Path: "/other"}, jute.CodeConnectionLoss)
			})
		})
	}
}

func TestDiscoveryClientResumesAtSurvivorThatMissedCommits(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newOutageSimulation(t)
		conn := s.register(t, 1, "a")
		<-time.After(time.Second)
		s.Isolate(0)
		<-time.After(time.Second)
		s.put(t, 1, "/missed", "")
		list := jute.NodeOp{Op: jute.OpGetChildren, Path: outageService}
		wantCode(t, conn, list, jute.CodeOK)
		s.Crash(1)
		s.Crash(2)
		<-time.After(5 * time.Second)
		wantCode(t, s.connect(t, 0, conn.Session()), list, jute.CodeOK)
	})
}

// Raft can reconnect sooner than gossip does.
func TestClientFindsItsWritesAtAnotherMemberAfterOutage(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		s := newOutageSimulation(t)
		s.Crash(2)
		for name := range strings.SplitSeq("abcdefgh", "") {
			s.Isolate(1)
			<-time.After(20 * time.Second)
			s.register(t, 0, name)
			s.Heal()
			polltest.Until(t, "the quorum returns", time.Millisecond, time.Minute,
				func() bool { return !s.Node(1).ReadOnly() })
			conn := s.connect(t, 1, zkclient.Session{})
			wantCode(t, conn, createOp(outageService+"/"+name, true), jute.CodeNodeExists)
		}
	})
}

// The client doubles its reconnect delay, as kazoo does.
func TestRefusedHolderReturnsInTimeAfterOutage(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		s := newOutageSimulation(t)
		conn := s.register(t, agentIndex, "a")
		wantCode(t, conn, createOp("/lock", true), jute.CodeOK)
		s.Isolate(1)
		s.Isolate(2)
		<-time.After(outageTimeout)
		time.AfterFunc(55*time.Second, s.Heal)
		for delay := 100 * time.Millisecond; ; delay *= 2 {
			_, err := s.dialAgent(t, conn.Session())
			if err == nil {
				return
			}
			if errors.Is(err, zkclient.ErrExpired) || delay > 5*time.Minute {
				t.Fatalf("resume the session = %v, want success", err)
			}
			<-time.After(delay)
		}
	})
}

func TestOfflineAgentReportsAncestorsOfCachedSubtree(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newOutageSimulation(t)
		s.put(t, 0, "/config/chroot/app/limit", "1")
		conn := s.connect(t, agentIndex, zkclient.Session{})
		wantCode(t, conn, jute.NodeOp{Op: jute.OpGetData, Path: "/config/chroot/app/limit", Watch: true}, jute.CodeOK)
		<-time.After(2 * time.Second)
		for i := range 3 {
			s.Crash(i)
		}
		<-time.After(20 * time.Second)
		for _, path := range []string{"/config", "/config/chroot"} {
			wantCode(t, conn, jute.NodeOp{Op: jute.OpExists, Path: path}, jute.CodeOK)
		}
		wantCode(t, conn, jute.NodeOp{Op: jute.OpExists, Path: "/config/other"}, jute.CodeConnectionLoss)
	})
}

func TestDeletedRegistrationDoesNotReturnFromStaleMember(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newOutageSimulation(t)
		conn := s.register(t, 1, "deleted")
		wantCode(t, conn, createOp(outageService+"/kept", true), jute.CodeOK)
		<-time.After(time.Second)
		s.Isolate(0)
		<-time.After(15 * time.Second)
		wantCode(t, conn, jute.NodeOp{Op: jute.OpDelete, Path: outageService + "/deleted", Version: -1}, jute.CodeOK)
		s.connect(t, 0, conn.Session())
		s.Heal()
		<-time.After(6 * time.Second)
		s.wantListed(t, time.Second, "kept")
	})
}

func TestAgentWithoutQuorumAvoidsMemberWithOlderData(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		s := newOutageSimulation(t)
		for range 4 { // the agent dials the members in random order
			s.Block([][2]int{{0, 1}, {1, 0}, {0, 2}, {2, 0}})
			<-time.After(10 * time.Second)
			s.put(t, 1, "/missed", "")
			s.Block([][2]int{{1, 2}, {2, 1}})
			<-time.After(10 * time.Second)
			if got := s.Agent(agentIndex).Member(); got == s.Node(0).Status().Member {
				t.Fatalf("the agent uses member %s, want one that has the last write", got)
			}
			s.Heal()
			<-time.After(10 * time.Second)
		}
	})
}

// Curator replaces its registration with a delete and, after the response, a create.
func TestRegistrationIsNotDeletedBeforeResponseCanBeSent(t *testing.T) {
	for place, node := range map[string]int{"member": 0, "agent": agentIndex} {
		t.Run(place, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				s := newOutageSimulation(t)
				conn := s.register(t, node, "a")
				<-time.After(time.Second)
				s.Crash(1)
				s.Crash(2)
				<-time.After(2500 * time.Millisecond)
				latch := createOp("/latch", true)
				remove := jute.NodeOp{Op: jute.OpDelete, Path: outageService + "/a", Version: -1}
				conn.Send(latch.Op, latch.Append(nil), func(zkclient.Reply) {})
				go func() {
					if r := conn.Do(t.Context(), remove); r.OK() {
						conn.Do(t.Context(), createOp(remove.Path, true))
					}
				}()
				listed := time.Now()
				for range 400 {
					<-time.After(50 * time.Millisecond)
					if _, _, err := s.Node(0).Get(t.Context(), remove.Path); err == nil {
						listed = time.Now()
					} else if gap := time.Since(listed); gap > 100*time.Millisecond {
						t.Fatalf("Get(%s) = %v for %v, want the registration", remove.Path, err, gap)
					}
				}
			})
		})
	}
}

// kazoo checks that its chroot exists after it connects.
func TestOfflineAgentReportsUncachedRoutePrefixPromptly(t *testing.T) {
	for name, c := range map[string]struct {
		fail  func(simulation, int)
		limit time.Duration
	}{
		"crashed": {func(s simulation, i int) { s.Crash(i) }, 1500 * time.Millisecond},
		"silent":  {func(s simulation, i int) { s.Isolate(i) }, 4500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				s := newOutageSimulation(t)
				conn := s.connect(t, agentIndex, zkclient.Session{})
				list := jute.NodeOp{Op: jute.OpGetChildren, Path: outageService, Watch: true}
				wantCode(t, conn, list, jute.CodeOK)
				<-time.After(2 * time.Second)
				for i := range 3 {
					c.fail(s, i)
				}
				for _, when := range []string{"before", "after"} {
					start := time.Now()
					wantCode(t, conn, jute.NodeOp{Op: jute.OpExists, Path: "/services"}, jute.CodeOK)
					if took := time.Since(start); took > c.limit {
						t.Errorf("exists %s going offline took %v, want at most %v", when, took, c.limit)
					}
				}
			})
		})
	}
}

func TestInstanceRegistersWhileAgentMovesToSurvivor(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{200 * time.Millisecond, 2 * time.Second, 4 * time.Second} {
		t.Run(delay.String(), func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				s := newOutageSimulation(t)
				member := int(s.Agent(agentIndex).Member()[1] - '0')
				s.Crash(member)
				s.Crash((member + 1) % 3)
				<-time.After(delay)
				s.register(t, agentIndex, "a")
			})
		})
	}
}
