package server

import (
	"cmp"
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

const (
	agentIndex = 3 // follows the three members
	cachedPath = "/config/a"
)

// newOfflineAgent returns a simulation whose members are all down, and whose agent has restarted
// with cachedPath in its disk cache.
func newOfflineAgent(t *testing.T) simulation {
	dir := t.TempDir()
	s := newSimulation(t, sessionorder.Scenario{Members: 3, Agents: 1}, func(cfg *agent.Config) {
		cfg.Dir, cfg.Mirror = dir, []string{"/config"}
	})
	if _, err := s.Node(0).Put(t.Context(), cachedPath, nil); err != nil {
		t.Fatalf("create %s: %v", cachedPath, err)
	}
	<-time.After(10 * time.Second) // until the agent has saved its cache
	for i := range agentIndex + 1 {
		s.Crash(i)
	}
	s.Restart(agentIndex)
	<-time.After(3 * time.Second)
	return s
}

// dialAgent opens or resumes a ZooKeeper session at the agent.
func (s simulation) dialAgent(t *testing.T, session zkclient.Session) (*zkclient.Conn, error) {
	session.Timeout = cmp.Or(session.Timeout, 40*time.Second)
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return s.Dial(ctx, agentIndex) }
	conn, err := zkclient.Dial(t.Context(), dial, "", session)
	if err == nil {
		t.Cleanup(conn.Close)
	}
	return conn, err
}

// watchAtAgent connects to the agent, and reads path with a one-shot watch.
func (s simulation) watchAtAgent(t *testing.T, session zkclient.Session, path string) *zkclient.Conn {
	t.Helper()
	conn, err := s.dialAgent(t, session)
	if err != nil {
		t.Fatalf("connect to the agent: %v", err)
	}
	if r := conn.Do(t.Context(), jute.NodeOp{Op: jute.OpGetData, Path: path, Watch: true}); !r.OK() {
		t.Fatalf("getData %s = %v, want success", path, &r)
	}
	return conn
}

func TestAgentServesDiskCacheWhileItsMemberHasNoQuorum(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		s := newOfflineAgent(t)
		conn := s.watchAtAgent(t, zkclient.Session{}, cachedPath)
		s.Restart(0)
		<-time.After(15 * time.Second)
		s.watchAtAgent(t, conn.Session(), cachedPath)

		s.Crash(agentIndex)
		s.net.Up(s.Host(1)) // refuse connections, so that the agent reaches member 0 without a delay
		s.net.Up(s.Host(2))
		s.Restart(agentIndex)
		<-time.After(5 * time.Second)
		events := make(chan jute.WatcherEvent, 2)
		s.watchAtAgent(t, zkclient.Session{}, cachedPath).OnEvent(func(e jute.WatcherEvent) { events <- e })
		s.Restart(1)
		<-time.After(10 * time.Second)
		before := len(events)
		if _, err := s.Node(0).Put(t.Context(), cachedPath, []byte("new")); err != nil {
			t.Fatalf("set %s: %v", cachedPath, err)
		}
		if <-time.After(time.Second); before != 0 || len(events) != 1 {
			t.Errorf("got %d events before the change and %d after it, want 0 and 1", before, len(events))
		}
	})
}

// The agent waits for its lagging member to check another client's one-shot watch.
func TestPersistentWatchCausesNoReconnectLoopWhileAgentRecovers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s, connections := newOfflineAgent(t), 0
		s.watchAtAgent(t, zkclient.Session{}, cachedPath)
		s.Restart(0)
		var conn *zkclient.Conn
		for start := time.Now(); time.Since(start) < 15*time.Second; <-time.After(20 * time.Millisecond) {
			if conn == nil || conn.Lost() != nil {
				var err error
				if conn, err = s.dialAgent(t, zkclient.Session{}); err != nil {
					t.Fatalf("connect to the agent: %v", err)
				}
				add := jute.AppendInt(jute.AppendString(nil, cachedPath), jute.AddPersistent)
				conn.Send(jute.OpAddWatch, add, func(zkclient.Reply) {})
				connections++
			}
		}
		if connections > 3 {
			t.Errorf("the client needed %d connections, want at most 3", connections)
		}
	})
}

// The client would otherwise restore its watches from a zxid of the previous cluster.
func TestOfflineSessionExpiresWhenAgentSwitchesCluster(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		s := newOfflineAgent(t)
		session := s.watchAtAgent(t, zkclient.Session{}, cachedPath).Session()
		for i := range 3 {
			s.Wipe(i)
			s.Restart(i)
		}
		<-time.After(30 * time.Second)
		for range session.Seen { // as after a restore, the new cluster has issued the client's zxid
			if _, err := s.Node(0).Put(t.Context(), "/other", nil); err != nil {
				t.Fatalf("write to the new cluster: %v", err)
			}
		}
		if _, err := s.dialAgent(t, session); !errors.Is(err, zkclient.ErrExpired) {
			t.Errorf("resume the session = %v, want %v", err, zkclient.ErrExpired)
		}
	})
}

// The client reconnects immediately, while the agent is still connecting to the new cluster.
func TestSessionSeesNothingOfTheClusterThatReplacesItsOwn(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		s := newOfflineAgent(t)
		conn := s.watchAtAgent(t, zkclient.Session{}, cachedPath)
		conn.OnEvent(func(e jute.WatcherEvent) { t.Errorf("got the event %+v, want none", e) })
		for i := range 3 {
			s.Wipe(i)
			s.Restart(i)
		}
		polltest.Until(t, "the agent switches clusters", 100*time.Microsecond, time.Minute,
			func() bool { return s.Agent(agentIndex).Tier().Contract("/").Generation > 0 })
		polltest.Until(t, "the session expires", time.Millisecond, time.Minute, func() bool {
			_, err := s.dialAgent(t, conn.Session())
			if err == nil {
				t.Fatal("the agent resumed a session of the previous cluster")
			}
			return errors.Is(err, zkclient.ErrExpired)
		})
		<-time.After(time.Second)
	})
}

// The session's member is down, and the remaining one cannot move the session without a quorum.
func TestLockHolderResumesReadOnlyAfterAgentFailsOverToMinority(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newSimulation(t, sessionorder.Scenario{Members: 3, Agents: 1})
		<-time.After(5 * time.Second)
		conn := s.watchAtAgent(t, zkclient.Session{AllowReadOnly: true}, "/")
		create := jute.NodeOp{Op: jute.OpCreate, Path: "/lock", Flags: 1,
			ACL: []jute.ACL{{Perms: 31, Scheme: jute.NullString{S: "world", Valid: true}, ID: "anyone"}}}
		if r := conn.Do(t.Context(), create); !r.OK() {
			t.Fatalf("create the ephemeral znode: %v", &r)
		}
		<-time.After(time.Second)
		host := 0
		for s.Node(host).Status().Member != s.Agent(agentIndex).Member() {
			host++
		}
		s.Crash(host)
		s.Crash((host + 1) % 3)
		<-time.After(10 * time.Second)
		conn = s.watchAtAgent(t, conn.Session(), "/lock")
		if <-time.After(3 * time.Second); !conn.ReadOnly() || conn.Lost() != nil {
			t.Fatalf("read-only = %t, error = %v, want an open read-only connection", conn.ReadOnly(), conn.Lost())
		}

		s.Restart(host)
		if <-time.After(8 * time.Second); conn.Lost() == nil {
			t.Fatal("the read-only connection is open after the quorum has returned, want it closed")
		}
		conn = s.watchAtAgent(t, conn.Session(), "/lock")
		if r := conn.Do(t.Context(), jute.NodeOp{Op: jute.OpDelete, Path: "/lock", Version: -1}); !r.OK() {
			t.Errorf("delete /lock = %v, want success", &r)
		}
	})
}

// The agent withholds a lock holder's cached response until a member has confirmed the lease. By
// then, it has also found the changes that the client's watch has missed.
func TestWithheldResponsePrecedesMissedEvent(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newSimulation(t, sessionorder.Scenario{Members: 3, Agents: 1},
			func(cfg *agent.Config) { cfg.Mirror = []string{"/config"} })
		put := func(path, value string) {
			if _, err := s.Node(0).Put(t.Context(), path, []byte(value)); err != nil {
				t.Fatalf("set %s: %v", path, err)
			}
		}
		put(cachedPath, "old")
		<-time.After(5 * time.Second)
		conn := s.watchAtAgent(t, zkclient.Session{Timeout: 15 * time.Second}, cachedPath)
		create := jute.NodeOp{Op: jute.OpCreate, Path: "/lock", Flags: 1,
			ACL: []jute.ACL{{Perms: 31, Scheme: jute.NullString{S: "world", Valid: true}, ID: "anyone"}}}
		if r := conn.Do(t.Context(), create); !r.OK() {
			t.Fatalf("create the ephemeral znode: %v", &r)
		}
		<-time.After(2 * time.Second)
		put("/config/other", "") // only the cache learns this zxid
		<-time.After(50 * time.Millisecond)
		heal := s.Block([][2]int{{0, agentIndex}, {1, agentIndex}, {2, agentIndex}})
		put(cachedPath, "new")
		put(cachedPath, "newer")
		<-time.After(6 * time.Second)
		order := make(chan string, 2)
		conn.OnEvent(func(jute.WatcherEvent) { order <- "event" })
		get := append(jute.AppendString(nil, cachedPath), 0)
		conn.Send(jute.OpGetData, get, func(r zkclient.Reply) { order <- string(r.Body) })
		<-time.After(500 * time.Millisecond)
		heal()
		if first := <-order; !strings.Contains(first, "old") {
			t.Fatalf("first message = %q, want the cached value", first)
		}
		polltest.Until(t, "the event arrives", time.Second, time.Minute,
			func() bool { return len(order) == 1 })
	})
}
