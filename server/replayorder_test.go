package server

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// A new session has no zxid that would tell a restarted member's old changes from new ones.
func TestRestartedMemberDoesNotReplayLogToPersistentWatch(t *testing.T) {
	t.Run("member", func(t *testing.T) { testLogReplay(t, 0) })
	t.Run("agent", func(t *testing.T) { testLogReplay(t, agentIndex) })
}

// testLogReplay sets a persistent watch at the given node while only one restarted member runs.
func testLogReplay(t *testing.T, node int) {
	faketime.Test(t, func(t *testing.T) {
		s := newSimulation(t, sessionorder.Scenario{Members: 3, Agents: 1})
		if _, err := s.Node(0).Put(t.Context(), "/old", nil); err != nil {
			t.Fatalf("create /old: %v", err)
		}
		for i := range agentIndex + 1 {
			s.Crash(i)
		}
		s.Restart(0)
		<-time.After(10 * time.Second)
		s.Restart(agentIndex)
		<-time.After(time.Second)
		dial := func(ctx context.Context, _ string) (net.Conn, error) { return s.Dial(ctx, node) }
		conn, err := zkclient.Dial(t.Context(), dial, "", zkclient.Session{Timeout: 40 * time.Second})
		if err != nil {
			t.Fatalf("connect without a quorum: %v", err)
		}
		defer conn.Close()
		var events atomic.Int64
		conn.OnEvent(func(jute.WatcherEvent) { events.Add(1) })
		replies := make(chan zkclient.Reply, 1)
		add := jute.AppendInt(jute.AppendString(nil, "/old"), jute.AddPersistent)
		conn.Send(jute.OpAddWatch, add, func(r zkclient.Reply) { replies <- r })
		if r := <-replies; !r.OK() {
			t.Fatalf("addWatch without a quorum: %v", &r)
		}

		s.Restart(1)
		s.Restart(2)
		if err := s.Node(0).Ready(t.Context()); err != nil {
			t.Fatalf("wait for the quorum: %v", err)
		}
		<-time.After(time.Second)
		if n, lost := events.Load(), conn.Lost(); n != 0 || lost == nil {
			t.Errorf("got %d events and connection error %v, want no event and a disconnect", n, lost)
		}
	})
}
