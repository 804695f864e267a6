package server

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

const (
	endedTimeout = 4 * time.Second
	// The nodes of an endingCluster that follow its three members.
	endingRelay, endingRelayedAgent = 3, 4
)

// endingCluster is a simulation of three members, a relay and an agent behind it.
type endingCluster struct {
	simulation
	t                       *testing.T
	leader, follower, other int
}

func withEndingCluster(t *testing.T, name string, f func(*testing.T, *endingCluster)) {
	t.Run(name, func(t *testing.T) {
		faketime.Test(t, func(t *testing.T) {
			s := newSimulation(t, sessionorder.Scenario{Seed: 1, Members: 3, Relays: 1, Agents: 1})
			time.Sleep(endedTimeout) // a voter agrees to an expiry only after it has run that long
			leader := s.Leader()
			f(t, &endingCluster{s, t, leader, (leader + 1) % 3, (leader + 2) % 3})
		})
	})
}

func (c *endingCluster) open(node int) *session.Session {
	c.t.Helper()
	s, err := c.NewSession(c.t.Context(), node, endedTimeout)
	if err != nil {
		c.t.Fatal(err)
	}
	return s
}

func (c *endingCluster) acquire(node lock.Node, path string) *lock.Held {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	held, err := lock.New(node, path).Acquire(ctx)
	if err != nil {
		c.t.Fatalf("acquire %s: %v", path, err)
	}
	return held
}

func (c *endingCluster) end(member int, id tiers.SessionID) coord.SessionEnd {
	c.t.Helper()
	end, err := c.Node(member).EndSession(c.t.Context(), id, false)
	if err != nil {
		c.t.Fatalf("EndSession = %v", err)
	}
	return end
}

func (c *endingCluster) exists(member int, path string) bool {
	c.t.Helper()
	_, err := c.Node(member).Tier().Read(c.t.Context(), tiers.Query{Path: path})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		c.t.Fatal(err)
	}
	return err == nil
}

// The holder is partitioned before the request, so it can only stop at the end of its lease.
func TestEndedSessionKeepsLockUntilPartitionedHolderStops(t *testing.T) {
	t.Parallel()
	for name, host := range map[string]func(*endingCluster) int{
		"follower": func(c *endingCluster) int { return c.follower },
		"leader":   func(c *endingCluster) int { return c.leader },
		"agent":    func(*endingCluster) int { return endingRelayedAgent },
	} {
		withEndingCluster(t, name, func(t *testing.T, c *endingCluster) {
			s := c.open(host(c))
			held := c.acquire(s, "/locks/a")
			time.Sleep(time.Second)
			c.Isolate(host(c))
			c.end(c.other, s.ID())
			c.acquire(c.Node(c.other), "/locks/a")
			if held.Context().Err() == nil {
				t.Error("the lock has two holders")
			}
		})
	}
}

// The holder retries its heartbeats and connections, and the cluster is disturbed after the request.
func TestEndedZooKeeperSessionCannotBeResumed(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		disturb func(*endingCluster)
		limit   time.Duration // after the disturbance
	}{
		"healthy":  {func(*endingCluster) {}, endedTimeout + time.Second},
		"election": {func(c *endingCluster) { c.Crash(c.leader) }, endedTimeout + time.Second},
		"restart": {func(c *endingCluster) {
			for i := range 3 {
				c.Crash(i)
			}
			for i := range 3 {
				c.Restart(i)
			}
			c.WaitReady()
		}, endedTimeout + 2*time.Second},
		"demotion": {func(c *endingCluster) {
			err := c.Node(c.other).ChangeMember(c.t.Context(), memberName(c.follower), coord.DemoteMember, false)
			if err != nil {
				c.t.Fatal(err)
			}
		}, endedTimeout + time.Second},
	} {
		withEndingCluster(t, name, func(t *testing.T, c *endingCluster) {
			ctx := t.Context()
			dial := func(node int, s zkclient.Session) (*zkclient.Conn, error) {
				ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
				defer cancel()
				return zkclient.Dial(ctx, c.net.Host("10.0.1.1").Dial, c.Host(node)+simulatedClientPort, s)
			}
			conn, err := dial(endingRelayedAgent, zkclient.Session{Timeout: endedTimeout})
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			open := []jute.ACL{{Perms: 31, Scheme: jute.NullString{S: "world", Valid: true}, ID: "anyone"}}
			if r := conn.Do(ctx, jute.NodeOp{Op: jute.OpCreate, Path: "/lock", Flags: 1, ACL: open}); !r.OK() {
				t.Fatalf("create = %v", &r)
			}
			resumed := conn.Session()
			resumed.Timeout = 40 * time.Second // must not replace the timeout in the log
			c.end(c.follower, tiers.SessionID(resumed.ID))
			test.disturb(c)
			for i, start := 0, time.Now(); ; i++ {
				again, err := dial([]int{c.follower, c.other, endingRelay, endingRelayedAgent}[i%4], resumed)
				if err == nil {
					again.Close()
					t.Fatalf("the session was resumed after %v", time.Since(start))
				}
				if errors.Is(err, zkclient.ErrExpired) {
					break
				}
				if time.Since(start) > test.limit {
					t.Fatalf("handshake after %v = %v, want an expiry", test.limit, err)
				}
				time.Sleep(100 * time.Millisecond)
			}
			if c.exists(c.other, "/lock") {
				t.Error("the client learned of the expiry before its znode was deleted")
			}
			if conn.Lost() == nil {
				t.Error("the client's first connection is still open")
			}
		})
	}
}

func TestEndedSessionRecoversAndSparesItsNeighbors(t *testing.T) {
	t.Parallel()
	for name, node := range map[string]int{"member": 0, "agent": endingRelayedAgent} {
		withEndingCluster(t, name, func(t *testing.T, c *endingCluster) {
			var client lock.Node = c.Node(0)
			if node != 0 {
				client = c.Agent(node)
			}
			held, neighbor := c.acquire(client, "/locks/a"), c.open(node)
			s, err := client.Session(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			c.acquire(neighbor, "/locks/b")
			var disturbed atomic.Bool
			defer neighbor.Observe(func(now session.Standing) {
				if now.Late || now.Ended != nil {
					disturbed.Store(true)
				}
			})()

			leaseEnd := s.Standing().Renewed.Add(s.Timeout())
			for range 2 { // the request is idempotent
				end := c.end(1, s.ID())
				if end.Ended || end.Remaining <= 0 || !slices.Equal(end.Ephemerals, []string{held.Path()}) {
					t.Errorf("EndSession = %+v, want the remaining time and %s", end, held.Path())
				}
				time.Sleep(100 * time.Millisecond)
			}
			if cause := context.Cause(s.Context()); !errors.Is(cause, tiers.ErrSessionExpired) {
				t.Errorf("cause of the session's context = %v, want ErrSessionExpired", cause)
			}
			ending := func(x coord.SessionInfo) bool { return x.Ending && x.ID == s.ID() }
			if list := c.Node(2).SessionList(); !slices.ContainsFunc(list, ending) {
				t.Errorf("SessionList = %+v, want session %v to be ending", list, s.ID())
			}
			_ = held.Release(t.Context()) // the lock is lost, so this must not free it early
			c.acquire(client, "/locks/a")
			if late := time.Since(leaseEnd); late < 0 || late > 3*time.Second {
				t.Errorf("the lock was granted %v after the end of the lease, want 0 to 3s", late)
			}
			if disturbed.Load() {
				t.Error("the renewals of another session at the same node were late")
			}
		})
	}
}

func TestSessionWithoutLeaseEndsImmediately(t *testing.T) {
	withEndingCluster(t, "local and eventual", func(t *testing.T, c *endingCluster) {
		local, behindRelay, registered := c.open(c.follower), c.open(endingRelayedAgent), c.open(c.follower)
		_, err := tiers.Do(t.Context(), registered.Tier(), tiers.Txn{Session: registered.ID(), Ops: []tiers.Op{
			{Kind: tiers.OpCreate, Path: "/services/a", Mode: tiers.Ephemeral, ACL: tiers.OpenACL},
		}})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		for _, s := range []*session.Session{local, behindRelay, registered} {
			if end := c.end(c.other, s.ID()); !end.Ended || (end.EphemeralCount == 1) != (s == registered) {
				t.Errorf("EndSession = %+v, want an ended session and its znodes", end)
			}
			time.Sleep(200 * time.Millisecond)
			if cause := context.Cause(s.Context()); !errors.Is(cause, tiers.ErrSessionExpired) {
				t.Errorf("cause of the session's context = %v, want ErrSessionExpired", cause)
			}
		}
		if c.exists(c.leader, "/services/a") {
			t.Error("the ended session's registration still exists")
		}
	})
	withEndingCluster(t, "partitioned host", func(t *testing.T, c *endingCluster) {
		s := c.open(c.follower)
		c.Isolate(c.follower)
		c.end(c.other, s.ID())
		c.Heal()
		select {
		case <-s.Context().Done():
		case <-time.After(30 * time.Second):
			t.Error("the session is alive 30s after the partition has healed")
		}
	})
}

func TestEndSessionExplainsFailures(t *testing.T) {
	withEndingCluster(t, "", func(t *testing.T, c *endingCluster) {
		expect := func(id tiers.SessionID, want error, text string) {
			t.Helper()
			_, err := c.Node(c.other).EndSession(t.Context(), id, true)
			if !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
				t.Errorf("EndSession(%v) = %v, want %v with %q", id, err, want, text)
			}
		}
		closed, ended, live := c.open(c.leader), c.open(c.leader), c.open(c.other)
		if err := closed.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.end(c.other, ended.ID())
		expect(ended.ID(), tiers.ErrSessionExpired, "already ended")
		for _, id := range []tiers.SessionID{0, 0x1234, closed.ID(), ended.ID() + 100, live.ID() + 100} {
			expect(id, tiers.ErrSessionExpired, "no such session")
		}
		c.Crash(c.follower)
		expect(closed.ID(), tiers.ErrSessionExpired, "no response from "+memberName(c.follower))
		c.Crash(c.leader)
		expect(live.ID(), tiers.ErrUnavailable, "a member that has a quorum")
	})
}
