package server

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
)

// slowWatcher delays the goroutine that delivers events.
type slowWatcher struct{}

func (slowWatcher) Notify(tiers.Event) { <-time.After(300 * time.Millisecond) }

// The member has missed an eventual delete, and cannot check the watch on the readonly route. A
// slow watcher makes the client's reread arrive before the agent has finished its recovery.
func TestFailoverToLaggingMemberCausesNoEventLoop(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const path = "/services/a"
		s := newSimulation(t, sessionorder.Scenario{Members: 3, Agents: 1},
			func(cfg *agent.Config) { cfg.Mirror = []string{"/config", "/services"} })
		put := func(path, value string) {
			s.put(t, 1, path, value)
			<-time.After(5 * time.Second)
		}
		put(cachedPath, "")
		put(path, "old")
		s.Crash(0)
		<-time.After(5 * time.Second)
		s.watchAtAgent(t, zkclient.Session{}, cachedPath)
		conn, fired := s.watchAtAgent(t, zkclient.Session{}, "/services"), make(chan jute.WatcherEvent, 1)
		wantCode(t, conn, jute.NodeOp{Op: jute.OpDelete, Path: path, Version: -1}, jute.CodeOK)
		<-time.After(time.Second)
		wantCode(t, conn, jute.NodeOp{Op: jute.OpExists, Path: path, Watch: true}, jute.CodeNoNode)
		conn.OnEvent(func(e jute.WatcherEvent) { fired <- e })
		slow := &tiers.WatchSpec{Watcher: slowWatcher{}, Scope: tiers.ScopeData}
		q := tiers.Query{Path: path, Want: tiers.WantStat, Watch: slow}
		if v, err := s.Agent(agentIndex).Tier().Read(t.Context(), q); !v.Armed {
			t.Fatalf("watch %s: %v", path, err)
		}
		s.Crash(1)
		s.Crash(2)
		<-time.After(15 * time.Second)
		s.Restart(0)
		select {
		case <-fired:
		case <-time.After(20 * time.Second):
			t.Fatal("got no event, want one for the member's older state")
		}
		r := conn.Do(t.Context(), jute.NodeOp{Op: jute.OpGetData, Path: path, Watch: true})
		if <-time.After(3 * time.Second); !bytes.Contains(r.Body, []byte("old")) || len(fired) > 0 {
			t.Errorf("reread = %v, %q, then %d events; want the old value and no event", &r, r.Body, len(fired))
		}
	})
}

// The confirmation of addWatch overtakes the event for an earlier change, which a slow watcher
// delays. Another session's watch on the znode therefore still appears to be current.
func TestWatchedReadAfterAddWatchShowsEarlierChanges(t *testing.T) {
	for _, route := range []string{"/config", "/services"} {
		for name, relays := range map[string]int{"direct": 0, "relay": 1} {
			t.Run(name+route, func(t *testing.T) {
				faketime.Test(t, func(t *testing.T) { testWatchedReadAfterAddWatch(t, route, relays) })
			})
		}
	}
}

func testWatchedReadAfterAddWatch(t *testing.T, route string, relays int) {
	s := newSimulation(t, sessionorder.Scenario{Members: 1, Relays: relays, Agents: 3 - relays},
		func(cfg *agent.Config) { cfg.Mirror = []string{route} })
	path := route + "/a"
	s.put(t, 0, path, "old")
	<-time.After(5 * time.Second)
	s.watchAtAgent(t, zkclient.Session{}, path)
	conn := s.watchAtAgent(t, zkclient.Session{}, route)
	if err := s.Agent(agentIndex).Tier().AddWatch("/slow", tiers.ScopePersistent, slowWatcher{}); err != nil {
		t.Fatalf("add the slow watcher: %v", err)
	}
	<-time.After(2 * time.Second)
	s.put(t, 0, "/slow", "")
	s.put(t, 0, path, "new")
	add := jute.AppendInt(jute.AppendString(nil, route), jute.AddRecursive)
	conn.Send(jute.OpAddWatch, add, func(zkclient.Reply) {})
	r := conn.Do(t.Context(), jute.NodeOp{Op: jute.OpGetData, Path: path, Watch: true})
	if !bytes.Contains(r.Body, []byte("new")) {
		t.Errorf("getData %s = %v, %.8q, want the new value", path, &r, r.Body)
	}
}

// Strong and readonly routes share one order. A read that lacks a change places the new watch before
// that change, so the client would expect events that the member never sends.
func TestCachedReadAfterStrongAddWatchShowsEarlierChanges(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const path = "/config/a"
		s := newSimulation(t, sessionorder.Scenario{Members: 1, Agents: 3},
			func(cfg *agent.Config) { cfg.Mirror = []string{"/config"} })
		s.put(t, 0, path, "old")
		s.net.SetDelay(time.Microsecond, time.Microsecond)
		<-time.After(5 * time.Second)
		conn := s.watchAtAgent(t, zkclient.Session{}, "/")
		s.put(t, 0, "/config/b", "") // the feed pauses after this update
		synctest.Wait()
		s.put(t, 0, path, "new")
		add := jute.AppendInt(jute.AppendString(nil, "/strong"), jute.AddPersistent)
		conn.Send(jute.OpAddWatch, add, func(zkclient.Reply) {})
		r := conn.Do(t.Context(), jute.NodeOp{Op: jute.OpGetData, Path: path})
		if !bytes.Contains(r.Body, []byte("new")) {
			t.Errorf("getData %s = %v, %.8q, want the new value", path, &r, r.Body)
		}

		<-time.After(5 * time.Second)
		s.put(t, 0, "/config/b", "")
		synctest.Wait()
		s.put(t, 0, path, "newer")
		tier := s.Agent(agentIndex).Tier()
		if err := tier.AddWatch("/strong", tiers.ScopePersistent, sessionlessWatcher{}); err != nil {
			t.Fatalf("add a watcher without a session: %v", err)
		}
		v, err := tier.Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
		if string(v.Data) != "newer" {
			t.Errorf("read %s without a session = %q, %v, want the newer value", path, v.Data, err)
		}
	})
}

// The second request fails ahead of its turn, while the first waits for the member.
func TestReadAfterFailedRequestFollowsEarlierReads(t *testing.T) {
	t.Parallel()
	for name, node := range map[string]int{"member": 0, "agent": agentIndex} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) { testReadAfterFailedRequest(t, node) })
		})
	}
}

func testReadAfterFailedRequest(t *testing.T, node int) {
	const path = "/config/a"
	s := newSimulation(t, sessionorder.Scenario{Members: 3, Agents: 1},
		func(cfg *agent.Config) { cfg.Mirror = []string{"/config"} })
	s.put(t, 1, path, "old")
	session, err := s.NewSession(t.Context(), node, 20*time.Second)
	if err != nil {
		t.Fatalf("open a session: %v", err)
	}
	defer session.Close(t.Context())
	s.net.SetDelay(time.Microsecond, time.Microsecond)
	<-time.After(5 * time.Second)
	s.put(t, 1, "/config/b", "") // the feed pauses after this update
	synctest.Wait()
	s.put(t, 1, path, "new")
	s.put(t, 1, "/strong", "")
	follow := func(ctx context.Context, path string, after *tiers.Pending) *tiers.Pending {
		q := tiers.Query{Path: path, Want: tiers.WantData, Session: session.ID()}
		return session.Tier().Follow(ctx, q, after)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	failed := follow(canceled, "/strong", follow(t.Context(), "/strong", nil))
	<-failed.Done()
	r, err := follow(t.Context(), path, failed).Wait(t.Context())
	if string(r.View.Data) != "new" {
		t.Errorf("read %s = %q, %v, want the new value", path, r.View.Data, err)
	}
}

// sessionlessWatcher requires ordered events for the reads that have no session.
type sessionlessWatcher struct{ slowWatcher }

var _ tiers.SessionWatcher = sessionlessWatcher{}

func (sessionlessWatcher) Session() tiers.SessionID { return 0 }
func (sessionlessWatcher) WatchesLost(error)        {}

// put writes a znode at a member.
func (s simulation) put(t *testing.T, member int, path, value string) {
	t.Helper()
	if _, err := s.Node(member).Put(t.Context(), path, []byte(value)); err != nil {
		t.Fatalf("set %s: %v", path, err)
	}
}
