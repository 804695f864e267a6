package migratecmd

import (
	"bytes"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
	"github.com/strata-coord/strata/cmd/strata/internal/migrate/zkdata"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/tiers"
)

// stoppedHost returns a host whose fenced ZooKeeper has /a and /b, as modified by change.
func stoppedHost(t *testing.T, name string, change func(map[string]*migration.Znode, migration.Sessions)) *host {
	if runtime.GOOS != "linux" {
		t.Skip("fences require Linux")
	}
	znodes, sessions := make(map[string]*migration.Znode), migration.Sessions{7: 1e10}
	for _, path := range []string{"/", "/zookeeper", "/zookeeper/quota", "/a", "/b"} {
		znodes[path] = &migration.Znode{Data: []byte{}, ACL: tiers.OpenACL}
	}
	znodes["/b"].Owner = 7
	change(znodes, sessions)
	dir := t.TempDir()
	h := &host{
		site:   &site{name: name, zoo: &settings.ZooKeeper{DataDir: dir, LogDir: dir}},
		member: &settings.Member{DataDir: filepath.Join(dir, "strata"), Bind: trialBind},
		log:    slog.New(slog.DiscardHandler),
	}
	check(t, os.Mkdir(filesIn(dir), 0o700))
	check(t, zkdata.SaveSnapshot(filesIn(dir), &migration.Export{
		Zxid: 9, Sessions: sessions,
		Znodes: func(yield func(string, *migration.Znode) bool) {
			for _, path := range slices.Sorted(maps.Keys(znodes)) {
				yield(path, znodes[path])
			}
		},
	}))
	check(t, cutover.Dir(filesIn(dir)).Fence("original"))
	return h
}

// All servers must start from the data of one source server. A server downloads that data if its
// own differs in minor metadata, and first reports an error if the znodes differ.
func TestStageDownloadsOrReportsDataThatDiffersFromSource(t *testing.T) {
	type znodes = map[string]*migration.Znode
	type sessions = migration.Sessions
	for _, tc := range []struct {
		name       string
		change     func(znodes, sessions)
		download   bool
		difference string
	}{
		{"identical", func(znodes, sessions) {}, false, ""},
		{"pzxid", func(z znodes, _ sessions) { z["/a"].Pzxid = 3 }, true, ""},
		{"session timeout", func(_ znodes, s sessions) { s[7] *= 2 }, true, ""},
		{"missing znode", func(z znodes, _ sessions) { delete(z, "/a") }, true, `"/a" exists only on source`},
		{"extra znode", func(z znodes, _ sessions) { z["/c"] = z["/a"] }, true, `"/c" is missing on source`},
		{"missing session", func(_ znodes, s sessions) { clear(s) }, true, `"/b" exists only on source`},
		{"data", func(z znodes, _ sessions) { z["/a"].Data = []byte{0} }, true, `"/a" has other data`},
		{"ACL", func(z znodes, _ sessions) {
			z["/a"].ACL = []tiers.ACL{{Perms: 1, Who: tiers.OpenACL[0].Who}}
		}, true, `"/a" has other data, ACLs`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			source, h := stoppedHost(t, "source", func(znodes, sessions) {}), stoppedHost(t, "other", tc.change)
			at, err := source.Position(&cutover.Plan{ID: "original", System: cutover.ZooKeeper})
			check(t, err)
			next := &cutover.Plan{
				ID: "next", System: cutover.Strata, Previous: "original", Source: "source", Position: at,
				Key: make([]byte, 32),
			}
			downloaded := false
			fetch := func(after tiers.Zxid, read func(io.Reader) error) error {
				var b bytes.Buffer
				downloaded = true
				check(t, source.Send(&b, next, after))
				return read(&b)
			}
			if tc.difference != "" {
				wantError(t, h.Stage(next, fetch, false), tc.difference)
			}
			check(t, h.Stage(next, fetch, tc.difference != ""))
			x, err := h.finalState(cutover.Strata, next.ID)
			check(t, err)
			var paths []string
			for path := range x.Znodes {
				if !strings.HasPrefix(path, "/zookeeper") {
					paths = append(paths, path)
				}
			}
			if want := []string{"/", "/a", "/b"}; !slices.Equal(paths, want) ||
				downloaded != tc.download {
				t.Errorf("staged %v with download=%v, want %v with download=%v", paths, downloaded,
					want, tc.download)
			}
		})
	}
}

// Behind NAT, a server's configured address is on none of its interfaces.
func TestPortCheckTestsLocalPortIfAddressIsNotLocal(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer l.Close()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	behindNAT := []string{"192.0.2.1:" + port} // only bound, never contacted
	if err := checkFree(t.Context(), behindNAT); runtime.GOOS == "linux" && !isInUse(err) {
		t.Errorf("checkFree with a listener = %v, want an address in use", err)
	}
	check(t, l.Close())
	check(t, checkFree(t.Context(), behindNAT))
}

func TestAvailableMemoryHonorsCgroupLimits(t *testing.T) {
	root := fstest.MapFS{}
	for _, step := range []struct {
		file, text string
		want       uint64
	}{
		{"proc/meminfo", "MemTotal: 9 kB\nMemAvailable:    8 kB\n", 8192},
		{"proc/self/cgroup", "0::/slice/unit\n", 8192},
		{"sys/fs/cgroup/slice/unit/memory.max", "max\n", 8192},
		{"sys/fs/cgroup/slice/memory.max", "5000\n", 5000},
		{"sys/fs/cgroup/slice/memory.stat", "file 4000\nanon 1000\n", 4000},
	} {
		root[step.file] = &fstest.MapFile{Data: []byte(step.text)}
		if got, ok := availableMemory(root); !ok || got != step.want {
			t.Errorf("with %s, availableMemory = %d, %v; want %d", step.file, got, ok, step.want)
		}
	}
}
