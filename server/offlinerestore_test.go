package server

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

const (
	optionalPath = "/config/optional"
	// pastFailover is long enough for an agent to fail its requests immediately, or to connect to a
	// restarted member.
	pastFailover = 12 * time.Second
)

// transcript records the events and responses of a connection in the order of their arrival.
type transcript struct {
	conn    *zkclient.Conn
	pending sync.WaitGroup

	mu    sync.Mutex
	lines []string
}

// restoreAtAgent resumes a session at the agent, and sends setWatches without waiting.
func (s simulation) restoreAtAgent(
	t *testing.T, session zkclient.Session, watches jute.SetWatches,
) *transcript {
	t.Helper()
	conn, err := s.dialAgent(t, session)
	if err != nil {
		t.Fatalf("resume the session: %v", err)
	}
	x := &transcript{conn: conn}
	conn.OnEvent(func(e jute.WatcherEvent) { x.record("event " + e.Path) })
	watches.Since = session.Seen
	for _, list := range []*[]string{&watches.Data, &watches.Exist, &watches.Children} {
		*list = append([]string{}, *list...) // the protocol has no null lists
	}
	conn.Send(jute.OpSetWatches, watches.Append(nil, false), func(zkclient.Reply) {})
	return x
}

func (x *transcript) record(line string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.lines = append(x.lines, line)
}

// send pipelines requests, and returns the transcript once they have their responses.
func (x *transcript) send(ops ...jute.NodeOp) []string {
	for _, op := range ops {
		x.pending.Add(1)
		x.conn.Send(op.Op, op.Append(nil), func(r zkclient.Reply) {
			defer x.pending.Done()
			x.record(op.Op.String() + " " + op.Path + ": " + outcomeOf(&r))
		})
	}
	x.pending.Wait()
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.Clone(x.lines)
}

func outcomeOf(r *zkclient.Reply) string {
	switch {
	case r.Err != nil:
		return "disconnected"
	case r.Code == jute.CodeConnectionLoss:
		return "connection loss"
	case r.Code == jute.CodeNoNode:
		return "missing"
	case r.Code != jute.CodeOK:
		return r.String()
	}
	for _, value := range []string{"old", "new"} {
		if bytes.Contains(r.Body, []byte("\x03"+value)) {
			return value
		}
	}
	return "ok"
}

// refuseAll crashes all members, whose hosts then refuse connections.
func (s simulation) refuseAll() {
	for member := range agentIndex {
		s.Crash(member)
		s.net.Up(s.Host(member))
	}
}

// newMissedChange returns a session whose client has watched cachedPath at the agent, and was
// disconnected when its value changed. The cache has the new value.
func newMissedChange(t *testing.T, configure ...func(*agent.Config)) (simulation, zkclient.Session) {
	s := newSimulation(t, sessionorder.Scenario{Members: 3, Agents: 1, Mirror: []string{"/config"}},
		configure...)
	s.put(t, 0, cachedPath, "old")
	s.put(t, 0, "/services/api/a", "old")
	s.put(t, 0, "/strong", "old")
	<-time.After(5 * time.Second)
	conn := s.watchAtAgent(t, zkclient.Session{}, cachedPath)
	conn.Close()
	s.put(t, 0, cachedPath, "new")
	<-time.After(7 * time.Second) // until an agent with a directory has saved its cache
	return s, conn.Session()
}

func watchedRead(op jute.Opcode, path string) jute.NodeOp {
	return jute.NodeOp{Op: op, Path: path, Watch: true}
}

func setOp(path string) jute.NodeOp {
	return jute.NodeOp{Op: jute.OpSetData, Path: path, Data: []byte("set"), Version: -1}
}

func TestCacheRestoresWatchesAndServesReadsBetweenWrites(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		restarted      bool
		write, outcome string
	}{
		"restarted member/eventual write": {true, "/services/api/a", "ok"},
		"restarted member/strong write":   {true, "/strong", "connection loss"},
		"no member/eventual write":        {false, "/services/api/a", "connection loss"},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				s, session := newMissedChange(t)
				s.refuseAll()
				if tc.restarted {
					s.Restart(0)
				}
				<-time.After(pastFailover)

				x := s.restoreAtAgent(t, session, jute.SetWatches{
					Data: []string{"/strong", cachedPath}, Exist: []string{optionalPath},
					Children: []string{"/config"},
				})
				write, written := setOp(tc.write), "setData "+tc.write+": "+tc.outcome
				got := x.send(write, watchedRead(jute.OpExists, optionalPath), write,
					watchedRead(jute.OpGetData, cachedPath), write)
				want := []string{
					"event " + cachedPath, written, "exists " + optionalPath + ": missing", written,
					"getData " + cachedPath + ": new", written,
				}
				if !slices.Equal(got, want) {
					t.Errorf("received %q, want %q", got, want)
				}
			})
		})
	}
}

// The member rejects the restored watch, but may have a quorum for the write that follows it.
func TestRestoredWatchFiresBeforeItsChangeIsShownAsQuorumReturns(t *testing.T) {
	t.Parallel()
	for step := range longtest.Pick(longtest.PickQuick(2, 6), 60) {
		lead := time.Duration(step) * 300 * time.Microsecond
		t.Run(fmt.Sprint(lead), func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				s, session := newMissedChange(t)
				s.refuseAll()
				s.Restart(0)
				<-time.After(pastFailover)
				x := s.restoreAtAgent(t, session, jute.SetWatches{})
				x.send(jute.NodeOp{Op: jute.OpGetData, Path: cachedPath})

				s.Restart(1)
				for deadline := time.Now().Add(time.Minute); s.Node(0).Status().Leader == ""; {
					if <-time.After(200 * time.Microsecond); time.Now().After(deadline) {
						t.Fatal("no leader was elected within a minute")
					}
				}
				<-time.After(lead)
				restore := jute.SetWatches{
					Since: x.conn.Session().Seen, Data: []string{cachedPath}, Exist: []string{},
					Children: []string{},
				}
				x.conn.Send(jute.OpSetWatches, restore.Append(nil, false), func(zkclient.Reply) {})
				get := jute.NodeOp{Op: jute.OpGetData, Path: cachedPath}
				x.send(get, setOp(cachedPath), get)
				got := x.send(get)

				// The first two reads precede the write. Any later success but "new" shows it.
				t.Logf("received %q", got)
				event := slices.Index(got, "event "+cachedPath)
				write := slices.IndexFunc(got, func(line string) bool { return line[:7] == "setData" })
				for i, line := range got {
					shows := line == "getData "+cachedPath+": ok" || line == "setData "+cachedPath+": ok"
					if shows && (event < 0 || i < event || i < write) {
						t.Fatalf("received %q, want no response that shows the write before it or its event", got)
					}
				}
			})
		})
	}
}

// The restarted agent loads the subtree only on demand.
func TestWatchIsCheckedAgainstSubtreeOnDisk(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		s, session := newMissedChange(t, func(cfg *agent.Config) { cfg.Dir, cfg.Mirror = dir, nil })
		s.refuseAll()
		s.Crash(agentIndex)
		s.Restart(agentIndex)
		<-time.After(3 * time.Second)

		session.AllowReadOnly = true
		x := s.restoreAtAgent(t, session, jute.SetWatches{Data: []string{cachedPath}})
		got := x.send(jute.NodeOp{Op: jute.OpGetData, Path: cachedPath})
		if want := []string{"event " + cachedPath, "getData " + cachedPath + ": new"}; !slices.Equal(got, want) {
			t.Errorf("received %q, want %q", got, want)
		}
	})
}

// No reconnect could restore the watch, because the cache cannot tell whether the znode was deleted
// or is newer than the cache.
func TestWatchOnUncachedInstanceDoesNotPreventListing(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		const service, instance = "/services/api", "/services/api/b"
		s, session := newMissedChange(t, func(cfg *agent.Config) { cfg.Mirror = []string{service} })
		s.refuseAll()
		<-time.After(pastFailover)

		x := s.restoreAtAgent(t, session, jute.SetWatches{Data: []string{instance}})
		got := x.send(watchedRead(jute.OpGetChildren, service), watchedRead(jute.OpGetData, instance))
		want := []string{"getChildren " + service + ": ok", "getData " + instance + ": missing"}
		if !slices.Equal(got, want) {
			t.Errorf("received %q, want %q", got, want)
		}
	})
}

// The restarted member is behind the client, so the strong watch stays unrestored. The cached value
// is newer than the client's last zxid.
func TestUnrestoredStrongWatchDoesNotPreventCachedReads(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		s := newSimulation(t, sessionorder.Scenario{Members: 3, Agents: 1, Mirror: []string{"/config"}})
		s.Crash(0)
		<-time.After(pastFailover)
		s.put(t, 1, "/strong", "old")
		conn := s.watchAtAgent(t, zkclient.Session{AllowReadOnly: true}, "/strong")
		conn.Close()
		s.put(t, 1, cachedPath, "new")
		<-time.After(time.Second)
		for member := 1; member < agentIndex; member++ {
			s.Crash(member)
			s.net.Up(s.Host(member))
		}
		s.Restart(0)
		<-time.After(pastFailover)

		x := s.restoreAtAgent(t, conn.Session(), jute.SetWatches{Data: []string{"/strong"}})
		x.send(jute.NodeOp{Op: jute.OpExists, Path: "/services"})
		got := x.send(jute.NodeOp{Op: jute.OpGetData, Path: cachedPath})
		if want := "getData " + cachedPath + ": new"; got[len(got)-1] != want {
			t.Errorf("received %q, want %q last", got, want)
		}
	})
}
