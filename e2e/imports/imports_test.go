//go:build foreign && linux

package imports

import (
	"errors"
	"flag"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/e2e/ports"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/process"
)

const waitTimeout = 2 * time.Minute

// scenario describes how ZooKeeper writes a directory. By default, a standalone server is killed
// under writes, and its newest snapshot is fuzzy: it has changes later than the zxid in its name.
type scenario struct {
	name, version string
	ids           []int  // the servers of an ensemble; the leader's directory is imported
	config        string // additional lines of zoo.cfg
	compression   string // of the snapshots

	logDir       bool // the logs are in a separate dataLogDir
	noSnapshot   bool // the server is killed before its first snapshot
	missingACLs  bool // the newest snapshot's znodes refer to ACLs that its table lacks
	reconfig     bool // the log has a reconfig transaction
	tornRecord   bool // the second half of the last record is zeroed
	emptyLastLog bool // the last log is an empty file
	cutSnapshot  bool // the newest snapshot is truncated
	// newEpoch imports a follower's directory after an election and before any write. Clients have
	// then seen a zxid that no transaction has.
	newEpoch bool
}

var scenarios = []scenario{
	// Server 200 issues negative session IDs.
	{name: "ensemble", version: "3.5.10", ids: []int{1, 2, 200}, config: "reconfigEnabled=true\n", reconfig: true},
	{
		name: "new-epoch", version: "3.9.7", ids: []int{1, 2, 3}, newEpoch: true, cutSnapshot: true,
		config: "localSessionsEnabled=true\nlocalSessionsUpgradingEnabled=true\n",
	},
	{name: "log-dir", version: "3.4.14", logDir: true},
	{name: "no-snapshot", version: "3.4.14", noSnapshot: true},
	{name: "gz-torn", version: "3.6.4", compression: "gz", tornRecord: true},
	{name: "snappy", version: "3.9.7", compression: "snappy", missingACLs: true, emptyLastLog: true},
}

// extendedTypes reports whether the version has containers, TTLs and create2.
func (s scenario) extendedTypes() bool { return !strings.HasPrefix(s.version, "3.4.") }

// binary is the strata binary under test.
var binary string

func TestMain(m *testing.M) {
	// Each scenario waits for a session to expire, so by default more run than there are CPUs.
	flag.Set("test.parallel", "3")
	os.Exit(process.WithBinary(func(path string) int {
		binary = path
		return m.Run()
	}))
}

func TestImportMatchesZooKeeper(t *testing.T) {
	cache := t.TempDir()
	for _, s := range scenarios {
		t.Run(s.version+"-"+s.name, func(t *testing.T) {
			// Subtests are sequential until they call Parallel, so each version is fetched once.
			z := zooKeeper{scenario: s, jars: filepath.Join(cache, s.version)}
			if _, err := os.Stat(z.jars); err != nil {
				check(t, os.Rename(zktest.ZooKeeperJars(t, s.version, "5.9.0"), z.jars))
			}
			t.Parallel()

			files, want := z.generate(t)
			t.Run("serves", func(t *testing.T) { testServes(t, files, want) })
			for _, c := range files.corruptions(t) {
				t.Run("refuses "+c.name, func(t *testing.T) { testRefuses(t, files, c) })
			}
		})
	}
}

// testServes imports without routes, a name or an address. The import must settle the routes, and
// its result must start under the default name on any address.
func testServes(t *testing.T, files directory, want *expected) {
	source, target := files.clone(t), filepath.Join(t.TempDir(), "imported")
	before := readFiles(t, source.root)
	if code, _ := runImport(t, source, target); code != 0 {
		t.Fatalf("exit code of strata import = %d, want 0", code)
	}
	if !maps.Equal(readFiles(t, source.root), before) {
		t.Error("the import changed ZooKeeper's files")
	}
	check(t, os.RemoveAll(source.root))

	addr := freeAddr(t)
	member := launch.Server{
		Name: "strata", Program: binary, Command: command,
		Args: launch.Member{Dir: target, Bind: freeAddr(t)}.Args("--zk-listen", addr,
			"--admin-listen", freeAddr(t), "--super-digest", zktest.SuperDigest,
			"--container-check-interval", "200ms"),
	}
	serve := func() *migrated {
		started := time.Now()
		member.StartForTest(t)
		check(t, member.WaitReady())
		return &migrated{t: t, addr: addr, want: want, started: started}
	}
	serve().checkState()
	member.Kill()

	m := serve()
	m.checkState()
	m.checkWatches()
	m.checkACLs()
	m.checkCounters()
	m.checkQuota()
	lasting := m.checkContainersAndTTLs()
	m.checkSessionsEnd()
	// The wait for a session's expiry has spanned many container checks.
	for _, path := range lasting {
		if !m.super.Exists(path) {
			t.Errorf("%s was deleted without children, want it kept", path)
		}
	}
}

func testRefuses(t *testing.T, files directory, c corruption) {
	source, target := files.clone(t), filepath.Join(t.TempDir(), "imported")
	c.apply(t, source)
	if code, output := runImport(t, source, target); code <= 0 || strings.Contains(output, "goroutine ") {
		t.Errorf("exit code of strata import = %d, want a refusal without a panic", code)
	}
	for name := range readFiles(t, target) {
		t.Errorf("the refused import left %s", name)
	}
}

func runImport(t *testing.T, source directory, target string) (code int, output string) {
	args := []string{"import", "--from", source.path("data"), "--data-dir", target}
	if _, err := os.Stat(source.path("log")); err == nil {
		args = append(args, "--from-log", source.path("log"))
	}
	p := start(t, "strata import", binary, args...)
	code, err := p.Wait(waitTimeout)
	check(t, err)
	return code, p.Log()
}

// readFiles returns the content of each file below dir, which need not exist.
func readFiles(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files[path] = string(readFile(t, path))
		}
		return err
	})
	if !errors.Is(err, fs.ErrNotExist) {
		check(t, err)
	}
	return files
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	check(t, err)
	return content
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func until(t *testing.T, description string, condition func() bool) {
	t.Helper()
	polltest.Until(t, description, 50*time.Millisecond, waitTimeout, condition)
}

func freeAddr(t *testing.T) string {
	t.Helper()
	addr, err := ports.Free()
	check(t, err)
	return addr
}
