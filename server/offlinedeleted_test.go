package server

import (
	"bytes"
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// A client sees an eventual znode at a member, and restores its watches at an offline agent whose
// cache predates the znode. The znode still exists, so no deletion may be reported.
func TestOfflineAgentReportsNoDeletionOfNewerEventualZnode(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const path = "/services/new"
		s := newSimulation(t, sessionorder.Scenario{Members: 3, Agents: 1},
			func(cfg *agent.Config) { cfg.Mirror = []string{"/services"} })
		s.put(t, 0, "/services/old", "")
		s.watchAtAgent(t, zkclient.Session{}, "/services/old") // fills the cache
		time.Sleep(3 * time.Second)
		s.Isolate(agentIndex)
		time.Sleep(10 * time.Second)
		s.put(t, 0, path, "")
		dial := func(ctx context.Context, _ string) (net.Conn, error) { return s.Dial(ctx, 0) }
		first, err := zkclient.Dial(t.Context(), dial, "", zkclient.Session{Timeout: 40 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		if r := first.Do(t.Context(), jute.NodeOp{Op: jute.OpGetData, Path: path, Watch: true}); !r.OK() {
			t.Fatalf("getData %s = %v, want success", path, &r)
		}
		session := first.Session()
		first.Close()
		session.AllowReadOnly = true
		conn, err := s.dialAgent(t, session)
		if err != nil {
			t.Fatal(err)
		}
		conn.OnEvent(func(e jute.WatcherEvent) { t.Errorf("event = %+v, want none: %s exists", e, path) })
		restore := jute.SetWatches{Data: []string{path}, Exist: []string{}, Children: []string{path}}
		conn.Send(jute.OpSetWatches, restore.Append(nil, false), func(zkclient.Reply) {})
		wantCode(t, conn, jute.NodeOp{Op: jute.OpGetData, Path: "/services/old"}, jute.CodeOK)
		time.Sleep(2 * time.Second)
	})
}

// A watch on the outdated cache lowers the client's zxid, so the cache appears to be recent enough
// to check the watches that the client has set at the member.
func TestOfflineAgentReportsNoFalseEventAfterLoweringZxid(t *testing.T) {
	t.Parallel()
	runOutage(t, "readonly", func(o *outage) {
		const removedPath = settingDir + "/removed"
		member := o.withoutClient(o.agent)
		o.put(o.t, member, removedPath, "")
		<-time.After(time.Second)
		o.outrunCache()
		mustDo(o.t, "delete "+removedPath, o.Node(member).Delete(o.t.Context(), removedPath))
		wantCode(o.t, o.conn, watchedRead(jute.OpExists, removedPath), jute.CodeNoNode)
		wantCode(o.t, o.conn, watchedRead(jute.OpGetChildren, addedPath), jute.CodeOK)
		before := wantCode(o.t, o.conn, watchedRead(jute.OpGetData, addedPath), jute.CodeOK)
		o.killAll()
		<-time.After(pastFailover)
		after := wantCode(o.t, o.conn, watchedRead(jute.OpGetData, settingPath), jute.CodeOK)
		if after.Zxid >= before.Zxid {
			o.t.Fatalf("zxid after a watch on the outdated cache = %d, want less than %d", after.Zxid, before.Zxid)
		}

		o.conn.Close()
		session := o.conn.Session()
		session.Seen = after.Zxid
		conn := o.connect(o.t, o.agent, session)
		conn.OnEvent(func(e jute.WatcherEvent) { o.t.Errorf("event = %+v, want none: the znode is unchanged", e) })
		restore := jute.SetWatches{
			Since: after.Zxid, Data: []string{addedPath}, Exist: []string{removedPath},
			Children: []string{addedPath},
		}
		conn.Send(jute.OpSetWatches, restore.Append(nil, false), func(zkclient.Reply) {})
		wantCode(o.t, conn, jute.NodeOp{Op: jute.OpGetData, Path: settingPath}, jute.CodeOK)
		wantCode(o.t, conn, jute.NodeOp{Op: jute.OpGetData, Path: addedPath}, jute.CodeNoNode)
		<-time.After(2 * time.Second)
		if err := conn.Lost(); err != nil {
			o.t.Errorf("the connection has ended with %v, want the cache to stay readable", err)
		}
	})
}

func TestDeletionThatOfflineAgentCannotConfirmIsReportedLater(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		s, session := newMissedChange(t)
		if err := s.Node(0).Delete(t.Context(), cachedPath); err != nil {
			t.Fatalf("delete %s: %v", cachedPath, err)
		}
		<-time.After(time.Second)
		s.refuseAll()
		<-time.After(2 * time.Second)
		watches := jute.SetWatches{Data: []string{cachedPath}}
		get := jute.NodeOp{Op: jute.OpGetData, Path: cachedPath}
		missing := "getData " + cachedPath + ": missing"
		x := s.restoreAtAgent(t, session, watches)
		if got := x.send(get); !slices.Equal(got, []string{missing}) {
			t.Errorf("messages during the outage = %q, want only %q", got, missing)
		}

		for member := range agentIndex {
			s.Restart(member)
		}
		s.WaitReady()
		<-time.After(2 * time.Second)
		if x.conn.Lost() != nil && !slices.Contains(x.send(), "event "+cachedPath) {
			x = s.restoreAtAgent(t, x.conn.Session(), watches)
		}
		if got := x.send(get); !slices.Contains(got, "event "+cachedPath) {
			t.Errorf("messages after the outage = %q, want the event of the deletion", got)
		}
	})
}

// The survivor has reached the client's lowered zxid, but lacks the creation of the watched znode.
func TestAgentReportsNoFalseDeletionFromLaggingSurvivor(t *testing.T) {
	t.Parallel()
	for _, path := range []string{addedPath, "/strong/added"} {
		t.Run(path, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) { testLaggingSurvivor(newOutage(t, 0), path) })
		})
	}
}

func testLaggingSurvivor(o *outage, path string) {
	member := o.withoutClient(o.agent)
	survivor := (member + 1) % outageMembers
	o.net.Freeze(o.Host(survivor)) // so that it is not the leader
	<-time.After(5 * time.Second)
	o.net.Thaw(o.Host(survivor))
	<-time.After(5 * time.Second)
	o.put(o.t, survivor, settingPath+"-sibling", "") // the feed pauses after this update
	<-time.After(100 * time.Microsecond)
	for other := range outageMembers {
		o.net.Cut(o.Host(other), o.Host(survivor))
	}
	o.put(o.t, member, path, "")
	before := wantCode(o.t, o.conn, watchedRead(jute.OpGetData, path), jute.CodeOK)
	o.kill((survivor + 1) % outageMembers)
	o.kill((survivor + 2) % outageMembers)
	<-time.After(pastFailover)
	if got := o.withoutClient(o.agent); got != survivor {
		o.t.Fatalf("the agent uses member %d, want %d", got, survivor)
	}
	after := wantCode(o.t, o.conn, watchedRead(jute.OpGetData, settingPath), jute.CodeOK)
	if after.Zxid >= before.Zxid {
		o.t.Fatalf("zxid after a watch on the outdated cache = %d, want less than %d", after.Zxid, before.Zxid)
	}

	o.conn.Close()
	session := o.conn.Session()
	session.Seen, session.AllowReadOnly = after.Zxid, true
	conn := o.connect(o.t, o.agent, session)
	conn.OnEvent(func(e jute.WatcherEvent) { o.t.Errorf("event = %+v, want none: the znode exists", e) })
	restore := jute.SetWatches{Since: after.Zxid, Data: []string{path}, Exist: []string{}, Children: []string{}}
	conn.Send(jute.OpSetWatches, restore.Append(nil, false), func(zkclient.Reply) {})
	wantCode(o.t, conn, jute.NodeOp{Op: jute.OpGetData, Path: settingPath}, jute.CodeOK)
	<-time.After(5 * time.Second)
	wantCode(o.t, conn, jute.NodeOp{Op: jute.OpGetData, Path: settingPath}, jute.CodeOK)
}

// An event overtakes the held response to a restored watch, and raises the session's mark above
// that response. The member is nevertheless not lagging.
func TestAgentReportsDeletionWhoseResponseAnEventHasOvertaken(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		const large, busy, deleted, reads = "/large", "/busy", "/deleted", 40
		s := newSimulation(t, sessionorder.Scenario{Members: 1, Agents: 3})
		s.put(t, 0, large, strings.Repeat("x", 500_000))
		s.put(t, 0, busy, "")
		created, err := s.Node(0).Put(t.Context(), deleted, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Node(0).Delete(t.Context(), deleted); err != nil {
			t.Fatal(err)
		}
		<-time.After(5 * time.Second)
		conn, err := s.Dial(t.Context(), agentIndex)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := zkclient.Handshake(conn, jute.ConnectRequest{Timeout: 40_000}); err != nil {
			t.Fatal(err)
		}

		send := func(xid int32, op jute.Opcode, record []byte) {
			if _, err := conn.Write(zkclient.Frames(zkclient.Request(xid, op, record))); err != nil {
				t.Fatal(err)
			}
		}
		watch := jute.NodeOp{Op: jute.OpGetData, Path: busy, Watch: true}
		send(1, watch.Op, watch.Append(nil))
		for i := range int32(reads) {
			get := jute.NodeOp{Op: jute.OpGetData, Path: large}
			send(2+i, get.Op, get.Append(nil))
		}
		restore := jute.SetWatches{
			Since: int64(created.Czxid), Data: []string{deleted}, Exist: []string{}, Children: []string{},
		}
		send(2+reads, jute.OpSetWatches, restore.Append(nil, false))
		<-time.After(time.Second)
		s.put(t, 0, busy, "changed")
		<-time.After(time.Second)

		if err := conn.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
			t.Fatal(err)
		}
		for {
			h, record, err := zkclient.ReadMessage(conn)
			if err != nil {
				t.Fatalf("read a message: %v; want the deletion of %s", err, deleted)
			}
			if h.Xid == -1 && bytes.HasSuffix(record, []byte(deleted)) {
				return
			}
		}
	})
}
