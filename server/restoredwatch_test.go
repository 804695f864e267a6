package server

import (
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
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
