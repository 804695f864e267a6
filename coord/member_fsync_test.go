package coord

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/simhook"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/platform"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

func TestOnlySimulatedNetworksSkipFsyncs(t *testing.T) {
	t.Parallel()
	const ip = "10.0.0.1"
	durable := simnet.New(1)
	durable.KeepFsyncs()
	for name, c := range map[string]struct {
		network peernet.Network
		skips   bool
	}{
		"default":               {nil, false},
		"system":                {peernet.System(), false},
		"application's wrapper": {struct{ peernet.Network }{simnet.New(1).Host(ip)}, false},
		"KeepFsyncs":            {durable.Host(ip), false},
		"simulated host":        {simnet.New(1).Host(ip), true},
		"coordtest's machine":   {clustertest.NewMachine(simnet.New(1), ip), true},
	} {
		if got := simhook.Files(c.network).Volatile; got != c.skips {
			t.Errorf("%s: skips fsyncs = %t, want %t", name, got, c.skips)
		}
	}
}

// syncRecorder is a simulated network that records the names of the files that its host syncs.
type syncRecorder struct {
	peernet.Network
	mu    sync.Mutex
	names []string
}

func (r *syncRecorder) SimulatedFiles() atomicfile.FS {
	return atomicfile.FS{Fsync: func(f *os.File) error {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.names = append(r.names, filepath.Base(f.Name()))
		return nil
	}}
}

func TestSimulatedNetworkControlsFsyncsOfEachComponent(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		r := &syncRecorder{Network: w.net.Host("10.0.0.1")}
		n := openNode(t, Config{
			Name: "one", Dir: t.TempDir(), Bind: "10.0.0.1:7400", Network: r, Role: Auto,
			BootstrapExpect: 1, Voters: 1,
		})
		ready(t, n)
		failOnError(t, n.Close())
		want := []string{"instance.json", "strata.json", "cluster.json", "incarnation", "records.journal"}
		if !platform.Windows { // Windows cannot sync a directory
			want = append(want, "snapshots")
		}
		for _, prefix := range want {
			if !slices.ContainsFunc(r.names, func(s string) bool { return strings.HasPrefix(s, prefix) }) {
				t.Errorf("synced files = %q, want %s among them", r.names, prefix)
			}
		}
	})
}
