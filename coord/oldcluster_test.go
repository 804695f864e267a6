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

// serveOldLeader serves the greeting and the fleet status of a leader at feature level 7. It runs
// release 0.11.0, or 0.12.0 while the result is set.
func serveOldLeader(t *testing.T, w *testNetwork) (upgraded *atomic.Bool) {
	t.Helper()
	upgraded = new(atomic.Bool)
	greet := func(context.Context, net.Addr, []byte) ([]byte, error) {
		const objection, level = "", strong.Level(7)
		me := &membership.Greeting{Name: "old", Cluster: "cluster"}
		if upgraded.Load() {
			r := &membership.Release{Version: "0.12.0", Newest: 8, Level: level}
			return wire.Marshal(me, r, objection, level)
		}
		return wire.Marshal(me, &membership.Release{Version: "0.11.0", Newest: 7, Level: level}, objection)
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
	return upgraded
}

// oldRelease returns the release of a member that peers take for one of 0.11.0.
func oldRelease() *membership.Release {
	return &membership.Release{Version: "0.11.0", Newest: 7}
}

// expectOldCluster checks that err is ErrOldCluster with both remedies.
func expectOldCluster(t *testing.T, operation string, err error) {
	t.Helper()
	if !errors.Is(err, ErrOldCluster) {
		t.Fatalf("%s = %v, want ErrOldCluster", operation, err)
	}
	for _, remedy := range []string{"until all members run 0.12.0", "stop all members"} {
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

// expectRefusedStart checks that Open returns ErrOldCluster without changing a file.
func (w *testNetwork) expectRefusedStart(operation string, cfg Config, ip string) {
	w.t.Helper()
	before := fileContents(w.t, cfg.Dir)
	_, err := w.tryOpen(cfg, ip)
	expectOldCluster(w.t, operation, err)
	if got := fileContents(w.t, cfg.Dir); !maps.Equal(got, before) {
		w.t.Errorf("%s: files after the refusal = %q, want %q", operation, got, before)
	}
}

func TestMemberDoesNotJoinOldCluster(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		upgraded := serveOldLeader(t, w)
		cfg := Config{Name: "new", Dir: t.TempDir(), Join: []string{oldLeaderAddr}}
		w.expectRefusedStart("Open beside 0.11.0", cfg, "10.0.0.1")

		upgraded.Store(true)
		if _, err := w.tryOpen(cfg, "10.0.0.1"); err != nil {
			t.Errorf("Open beside 0.12.0 = %v, want nil", err)
		}
	})
}

func TestMemberDoesNotRestartBesideSavedOldMember(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		first := Config{Name: "a", Dir: t.TempDir()} // its Join has only its own address
		founder := first
		founder.releaseOverride = &membership.Release{Version: "0.12.0", Newest: 7, Oldest: 7}
		a, oldDir := w.open(founder, "10.0.0.1"), t.TempDir()
		b := w.mustStartRelease(oldRelease(), "b", "10.0.0.2", oldDir, 0, "10.0.0.1:7400")
		ready(t, a, b)
		time.Sleep(time.Minute) // until the members have saved each other's addresses
		failOnError(t, a.Close())
		w.expectRefusedStart("Open beside the saved member", first, "10.0.0.1")

		failOnError(t, b.Close())
		a = w.open(first, "10.0.0.1")
		ready(t, a, w.mustStartRelease(nil, "b", "10.0.0.2", oldDir, 0, "10.0.0.1:7400"))
	})
}

// Release 0.11.0 cannot be a member above level 7, so the saved addresses need no greeting.
func TestRestartAboveOldestLevelDoesNotWaitForSavedMembers(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		first := Config{Name: "a", Dir: t.TempDir()}
		a := w.open(first, "10.0.0.1")
		ready(t, a, w.start("b", "10.0.0.2", t.TempDir(), 0, "10.0.0.1"))
		time.Sleep(time.Minute) // until the members have saved each other's addresses
		failOnError(t, a.Close())

		w.net.Partition([]string{"10.0.0.1"}, []string{"10.0.0.2"})
		start := time.Now()
		w.open(first, "10.0.0.1")
		if took := time.Since(start); took >= peerrpc.Timeout {
			t.Errorf("Open in an outage took %v, want less than the timeout of a greeting", took)
		}
	})
}

func TestSilentAddressBarelyDelaysStart(t *testing.T) {
	t.Parallel()
	const limit = 500 * time.Millisecond
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		atLevel7 := &membership.Release{Version: "0.12.0", Newest: 7, Oldest: 7}
		first := Config{Name: "a", Dir: t.TempDir(), releaseOverride: atLevel7}
		a := w.open(first, "10.0.0.1")
		ready(t, a, w.start("b", "10.0.0.2", t.TempDir(), 0, "10.0.0.1"),
			w.start("c", "10.0.0.3", t.TempDir(), 0, "10.0.0.1"))
		time.Sleep(time.Minute) // until the members have saved each other's addresses
		failOnError(t, a.Close())
		w.net.Partition([]string{"10.0.0.1", "10.0.0.4"}, []string{"10.0.0.3"})

		instance := Config{
			Role: Auto, Dir: t.TempDir(), BootstrapExpect: 3, Join: []string{"10.0.0.2:7400", "10.0.0.3:7400"},
		}
		for ip, cfg := range map[string]Config{"10.0.0.1": first, "10.0.0.4": instance} {
			start := time.Now()
			w.open(cfg, ip)
			if took := time.Since(start); took > limit {
				t.Errorf("Open at %s took %v, want at most %v", ip, took, limit)
			}
		}
	})
}

func TestInstanceWithoutVoteDoesNotJoinOldFleet(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		upgraded := serveOldLeader(t, w)
		cfg := Config{Role: Auto, Dir: t.TempDir(), Join: []string{oldLeaderAddr}, BootstrapExpect: 3}
		_, err := w.tryOpen(cfg, "10.0.0.1")
		expectOldCluster(t, "Open of a new instance", err)

		upgraded.Store(true)
		n := w.open(cfg, "10.0.0.1")
		until(t, "the instance has saved the leader", func() bool {
			return len(n.backend.(*autoNode).dir.State().Members) > 0
		})
		failOnError(t, n.Close())

		upgraded.Store(false)
		cfg.Join = []string{"10.0.9.2:7400"}
		w.expectRefusedStart("Open with the saved members", cfg, "10.0.0.1")

		w.net.Partition([]string{"10.0.0.1"}, []string{"10.0.9.1"})
		start := time.Now()
		w.open(cfg, "10.0.0.1")
		if took := time.Since(start); took > time.Second {
			t.Errorf("Open in an outage took %v, want at most 1s", took)
		}
	})
}

// The member of a voting instance knows only the saved addresses, which may all have changed.
func TestVotingInstanceDoesNotRestartBesideOldMemberAtJoinAddress(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		cfg := Config{Role: Auto, Dir: t.TempDir()}
		n := w.open(cfg, "10.0.0.1")
		ready(t, n)
		failOnError(t, n.Close())

		w.mustStartRelease(oldRelease(), "old", "10.0.0.2", t.TempDir(), 0, "10.0.0.3:7400")
		cfg.Join, cfg.BootstrapExpect = []string{"10.0.0.2:7400"}, 1
		w.expectRefusedStart("Open of a voter", cfg, "10.0.0.1")
	})
}
