package coord

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/fleet"
	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers/strong"
)

const oldLeaderAddr = "10.0.9.1:7400"

// serveOldLeader serves the greeting and the fleet status of a leader that runs release 0.11.0. The
// result sets the cluster's feature level.
func serveOldLeader(t *testing.T, w *testNetwork, level strong.Level) *atomic.Uint32 {
	t.Helper()
	var current atomic.Uint32
	current.Store(uint32(level))
	greet := func(context.Context, net.Addr, []byte) ([]byte, error) {
		return wire.Marshal(&membership.Greeting{Name: "old", Cluster: "cluster"}, &membership.Release{
			Version: "0.11.0", Newest: 7, Level: strong.Level(current.Load()), Identifies: true,
		})
	}
	report := func(context.Context, net.Addr, []byte) ([]byte, error) {
		return json.Marshal(fleet.Status{
			Name: "old", Cluster: "cluster", Votes: true, Members: []string{oldLeaderAddr},
			Again: time.Second,
		})
	}
	log := testLogger("old")
	port, err := peernet.Open(w.net.Host("10.0.9.1"), oldLeaderAddr, peernet.Options{Logger: log})
	failOnError(t, err)
	server := peernet.Serve(port.Listener(peernet.Hello), map[byte]peernet.Method{
		peerrpc.MethodHello: {Handle: greet}, peerrpc.MethodStatus: {Handle: report},
	}, log)
	t.Cleanup(func() { failOnError(t, errors.Join(server.Close(), port.Close())) })
	return &current
}

// expectOldCluster checks that err is ErrOldCluster with both remedies.
func expectOldCluster(t *testing.T, operation string, err error) {
	t.Helper()
	if !errors.Is(err, ErrOldCluster) {
		t.Fatalf("%s = %v, want ErrOldCluster", operation, err)
	}
	for _, remedy := range []string{"strata upgrade --yes", "stop all members"} {
		if !strings.Contains(err.Error(), remedy) {
			t.Errorf("%s = %v, want the remedy %q", operation, err, remedy)
		}
	}
}

// fileContents returns the content of each file below dir, by path.
func fileContents(t *testing.T, dir string) map[string]string {
	t.Helper()
	contents := make(map[string]string)
	failOnError(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		contents[path] = string(b)
		return err
	}))
	return contents
}

func TestMemberDoesNotJoinOldCluster(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		level := serveOldLeader(t, w, 2)
		cfg := Config{Name: "new", Dir: t.TempDir(), Join: []string{oldLeaderAddr}}
		_, err := w.tryOpen(cfg, "10.0.0.1")
		expectOldCluster(t, "Open at level 2", err)
		if got := fileContents(t, cfg.Dir); len(got) > 0 {
			t.Errorf("files after the refusal = %v, want none", got)
		}

		level.Store(uint32(strong.OldestLevel))
		if _, err := w.tryOpen(cfg, "10.0.0.1"); err != nil {
			t.Errorf("Open at level %d = %v, want nil", strong.OldestLevel, err)
		}
	})
}

func TestInstanceWithoutVoteDoesNotJoinOldFleet(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		level := serveOldLeader(t, w, 5)
		cfg := Config{Role: Auto, Dir: t.TempDir(), Join: []string{oldLeaderAddr}, BootstrapExpect: 3}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		// A new instance knows no member yet, so it finds out from the leader.
		n := w.open(cfg, "10.0.0.1")
		expectOldCluster(t, "Ready", n.Ready(ctx))
		expectOldCluster(t, "DeployErr", n.DeployErr())
		if n.backend.(*autoNode).instance.Status().Problem == "" {
			t.Error("the instance reports no problem, so the leader could choose it as a voter")
		}
		failOnError(t, n.Close())

		before := fileContents(t, cfg.Dir)
		_, err := w.tryOpen(cfg, "10.0.0.1")
		expectOldCluster(t, "Open with the saved members", err)
		if got := fileContents(t, cfg.Dir); !maps.Equal(got, before) {
			t.Errorf("files after the refusal = %v, want %v", got, before)
		}

		level.Store(uint32(strong.OldestLevel))
		failOnError(t, w.open(cfg, "10.0.0.1").Close())

		// A refused instance that keeps running joins once the fleet has been upgraded.
		level.Store(5)
		cfg.Dir = t.TempDir()
		n = w.open(cfg, "10.0.0.1")
		expectOldCluster(t, "Ready", n.Ready(ctx))
		level.Store(uint32(strong.OldestLevel))
		until(t, "the refusal ends", func() bool { return !errors.Is(n.ReadyErr(), ErrOldCluster) })
		if problem := n.backend.(*autoNode).instance.Status().Problem; problem != "" {
			t.Errorf("problem after the upgrade = %q, want none", problem)
		}
		failOnError(t, n.Close())

		w.net.Partition([]string{"10.0.0.1"}, []string{"10.0.9.1"})
		start := time.Now()
		w.open(cfg, "10.0.0.1")
		if took := time.Since(start); took > 0 {
			t.Errorf("Open in an outage took %v after a passed check, want no wait", took)
		}
	})
}

// The instance's agent connection can be ready before its first report has reached the leader.
func TestInstanceChecksConnectedMember(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		serveOldLeader(t, w, 5)
		n := w.open(Config{
			Role: Auto, Dir: t.TempDir(), Join: []string{"10.0.9.2:7400"}, BootstrapExpect: 3,
		}, "10.0.0.1")
		n.backend.(*autoNode).instance.CheckConnectedMember(t.Context(),
			func(context.Context) (string, error) { return oldLeaderAddr, nil })
		expectOldCluster(t, "ReadyErr", n.ReadyErr())
	})
}

func TestLeaderDoesNotRaiseLevelBesideOldVoter(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		join := []string{"10.0.0.1:7400", "10.0.0.2:7400"}
		dirs := []string{t.TempDir(), t.TempDir()}
		leader := w.mustStartRelease(nil, "a", "10.0.0.1", dirs[0], 2, join...)
		old := w.mustStartRelease(&membership.Release{Version: "0.9.0", Newest: 6, Identifies: true},
			"b", "10.0.0.2", dirs[1], 2, join...)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		expectOldCluster(t, "Ready of the leader", leader.Ready(ctx))
		time.Sleep(10 * time.Second)
		for _, n := range []*Node{leader, old} {
			if got := n.Outlook().Level; got != 0 {
				t.Errorf("level at %s = %d, want 0", n.Name(), got)
			}
		}
		if leader.Status().RaftState == "Leader" || leader.member().strong.DiskErr() == nil {
			t.Error("the leader has not halted, so no other member can lead")
		}

		failOnError(t, errors.Join(leader.Close(), old.Close()))
		a := w.mustStartRelease(nil, "a", "10.0.0.1", dirs[0], 2, join...)
		ready(t, a, w.mustStartRelease(nil, "b", "10.0.0.2", dirs[1], 2, join...))
		if got := a.Outlook().Level; got != int(strong.OldestLevel) {
			t.Errorf("level after a full restart = %d, want %d", got, strong.OldestLevel)
		}
	})
}
