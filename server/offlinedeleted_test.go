package server

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/zkcompat/jute"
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
