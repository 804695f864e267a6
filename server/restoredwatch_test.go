package server

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// The restarted member cannot check the watch on /old without a quorum. The agent therefore restores
// it on the first response, and learns that /old has changed before it learns that /new has.
func TestRestoredWatchDoesNotDelayEarlierEvents(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newSimulation(t, sessionorder.Scenario{Members: 3, Agents: 1})
		s.put(t, 0, "/old", "")
		s.put(t, 0, "/new", "")
		conn, received := s.watchAtAgent(t, zkclient.Session{}, "/old"), make(chan string, 8)
		conn.OnEvent(func(e jute.WatcherEvent) { received <- "event " + e.Path })
		send := func(op jute.NodeOp) {
			conn.Send(op.Op, op.Append(nil), func(r zkclient.Reply) {
				if !r.OK() {
					t.Errorf("%v %s = %v, want success", op.Op, op.Path, &r)
				}
				received <- op.Op.String() + " " + op.Path
			})
		}
		for member := range 3 {
			s.Crash(member)
			s.net.Up(s.Host(member)) // refuse connections, so that the agent fails over without a delay
		}
		s.Restart(0)
		<-time.After(12 * time.Second)
		s.Restart(1)
		for deadline := time.Now().Add(time.Minute); ; <-time.After(time.Millisecond) {
			if _, err := s.Node(0).Put(t.Context(), "/new", nil); err == nil {
				break
			} else if time.Now().After(deadline) {
				t.Fatalf("wait for a quorum: %v", err)
			}
		}
		send(jute.NodeOp{Op: jute.OpSetData, Path: "/", Version: -1})
		send(jute.NodeOp{Op: jute.OpGetData, Path: "/new", Watch: true})
		send(jute.NodeOp{Op: jute.OpSetData, Path: "/new", Version: -1})
		send(jute.NodeOp{Op: jute.OpSetData, Path: "/old", Version: -1})
		<-time.After(10 * time.Second)
		var got []string
		for len(received) > 0 {
			got = append(got, <-received)
		}
		want := []string{
			"setData /", "getData /new", "event /new", "setData /new", "event /old", "setData /old",
		}
		if !slices.Equal(got, want) {
			t.Errorf("received %q, want %q", got, want)
		}
	})
}

// The restarted member cannot check the watch without a quorum, and the cache cannot order the
// setWatches request with the write that follows it. One reconnect restores the watch.
func TestCacheShowsChangeOfUnrestoredWatchOnlyAfterItsEvent(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newSimulation(t, sessionorder.Scenario{Members: 3, Agents: 1, Mirror: []string{"/config"}})
		s.put(t, 0, cachedPath, "old")
		<-time.After(5 * time.Second)
		conn := s.watchAtAgent(t, zkclient.Session{}, cachedPath)
		conn.Close()
		s.put(t, 0, cachedPath, "new")
		<-time.After(time.Second)
		for member := range 3 {
			s.Crash(member)
			s.net.Up(s.Host(member)) // refuse connections, so that the agent fails over without a delay
		}
		s.Restart(0)
		<-time.After(12 * time.Second)

		events := make(chan jute.WatcherEvent, 2)
		reconnect := func() {
			session := conn.Session()
			var err error
			if conn, err = s.dialAgent(t, session); err != nil {
				t.Fatalf("resume the session: %v", err)
			}
			conn.OnEvent(func(e jute.WatcherEvent) { events <- e })
			restore := jute.SetWatches{
				Since: session.Seen, Data: []string{cachedPath}, Exist: []string{}, Children: []string{},
			}
			conn.Send(jute.OpSetWatches, restore.Append(nil, false), func(zkclient.Reply) {})
		}
		get := jute.NodeOp{Op: jute.OpGetData, Path: cachedPath}

		reconnect()
		wantCode(t, conn, createOp("/services/a", false), jute.CodeOK)
		if r := conn.Do(t.Context(), get); r.Err == nil && r.Code != jute.CodeConnectionLoss {
			t.Fatalf("getData = %v, %.8q after %d events, want a connection loss", &r, r.Body, len(events))
		}

		reconnect()
		r := wantCode(t, conn, get, jute.CodeOK)
		if !bytes.Contains(r.Body, []byte("new")) || len(events) != 1 {
			t.Errorf("getData = %.8q after %d events, want the new value after one", r.Body, len(events))
		}
	})
}
