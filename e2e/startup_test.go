//go:build integration || long

package e2e

import (
	"crypto/sha256"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/internal/launch"
)

// expectStartupError starts a member that must fail to start. It expects exit code 1, and a single
// error on the last line of stderr that contains every string in want.
func expectStartupError(t *testing.T, m *member, want ...string) {
	t.Helper()
	m.StartForTest(t)
	if code := m.wait(t); code != 1 {
		t.Errorf("exit code %d, want 1", code)
	}
	lines := strings.Split(strings.TrimSpace(m.Log()), "\n")
	last := lines[len(lines)-1]
	if !strings.HasPrefix(last, "strata: ") || strings.Count(m.Log(), "strata: ") != 1 {
		t.Errorf("want one error at the end of stderr, got:\n%s", m.Log())
	}
	for _, w := range want {
		if !strings.Contains(last, w) {
			t.Errorf("want %q in the error, got: %s", w, last)
		}
	}
	if strings.Contains(m.Stdout.String(), "ready") {
		t.Errorf("stdout has a ready line, want none:\n%s", m.Stdout.String())
	}
}

// fingerprint returns the hash of each file below dir.
func fingerprint(t *testing.T, dir string) map[string][32]byte {
	t.Helper()
	files := map[string][32]byte{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		if d.Name() == "stable.db" {
			return nil // bolt rewrites a page whenever it opens the file
		}
		b, err := os.ReadFile(path)
		files[path] = sha256.Sum256(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func expectUnchanged(t *testing.T, description string, before, after map[string][32]byte) {
	t.Helper()
	for path, sum := range before {
		if after[path] != sum {
			t.Errorf("%s: %s was modified or deleted, want it unchanged", description, path)
		}
	}
	for path := range after {
		if _, ok := before[path]; !ok {
			t.Errorf("%s: %s was created, want no new files", description, path)
		}
	}
}

func TestStartFailsIfPortIsInUse(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for _, flag := range []string{"--zk-listen", "--admin-listen", "--bind"} {
		m := newMember(t, "one", "--bind", freePort(t), flag, l.Addr().String())
		expectStartupError(t, m, flag, l.Addr().String(), "in use")
		if _, err := os.Stat(m.dir); !os.IsNotExist(err) {
			t.Errorf("port of %s in use: Stat(data directory) = %v, want it not to exist", flag, err)
		}
	}
}

func TestStartRejectsUnrelatedDataDirectory(t *testing.T) {
	t.Parallel()
	m := newMember(t, "one", "--bind", freePort(t))
	writeFile(t, filepath.Join(m.dir, "photos", "cat.jpg"), "a cat")
	writeFile(t, filepath.Join(m.dir, "letter.txt"), "Dear ...")
	before := fingerprint(t, m.dir)
	expectStartupError(t, m, m.dir, "--data-dir")
	expectUnchanged(t, "a foreign directory", before, fingerprint(t, m.dir))
}

func TestStartRejectsDataDirectoryOfAnotherMember(t *testing.T) {
	t.Parallel()
	m := startOne(t)
	m.signal(t, syscall.SIGTERM)
	before := fingerprint(t, m.dir)
	other := newMember(t, "other", "--bind", freePort(t), "--data-dir", m.dir)
	expectStartupError(t, other, m.dir, "one", "other")
	expectUnchanged(t, "another member's directory", before, fingerprint(t, m.dir))
}

func TestStartRejectsLockedDataDirectory(t *testing.T) {
	t.Parallel()
	m := startOne(t)
	second := newMember(t, "one", "--bind", freePort(t), "--data-dir", m.dir)
	expectStartupError(t, second, m.dir)
	if err := connect(t, 4*time.Second, m).checkExists("/", true)(); err != nil {
		t.Errorf("read at the first member: %v", err)
	}
}

func TestStartRejectsCorruptDataDirectory(t *testing.T) {
	t.Parallel()
	m := startOne(t)
	c := connect(t, 4*time.Second, m)
	c.makePath(t, "/a/b/c")
	c.kill()
	m.signal(t, syscall.SIGTERM)
	for _, path := range append(slices.Collect(maps.Keys(fingerprint(t, m.dir))),
		filepath.Join(m.dir, "strong", "stable.db")) {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		// Overwrite each file in turn with garbage of the same length. Some files are not synced, so
		// their corruption is tolerated.
		unsynced := []string{"flushed", "ownership", "last-sync", "reported-since"}
		if len(b) == 0 || slices.Contains(unsynced, filepath.Base(path)) {
			continue
		}
		corrupt := make([]byte, len(b))
		for i := range corrupt {
			corrupt[i] = byte(i*7 + 13)
		}
		writeFile(t, path, string(corrupt))
		before := fingerprint(t, m.dir)
		restarted := newMember(t, "one", "--bind", freePort(t), "--data-dir", m.dir)
		expectStartupError(t, restarted, m.dir)
		expectUnchanged(t, "corrupt "+filepath.Base(path), before, fingerprint(t, m.dir))
		writeFile(t, path, string(b))
	}
	m.StartForTest(t)
	m.waitReady(t)
	if err := connect(t, 4*time.Second, m).checkExists("/a/b/c", true)(); err != nil {
		t.Errorf("read after restoring all files: %v", err)
	}
}

func TestStartRejectsUnknownConfigurationKey(t *testing.T) {
	t.Parallel()
	m := newMember(t, "one", "--bind", freePort(t))
	file := filepath.Join(t.TempDir(), "strata.yaml")
	writeFile(t, file, "name: one\ntikc: 2s\n")
	m.Args = append(m.Args, "--config", file)
	expectStartupError(t, m, file+":2", "tikc", "tick")
	if _, err := os.Stat(m.dir); !os.IsNotExist(err) {
		t.Errorf("Stat(data directory) = %v, want it not to exist", err)
	}
}

func TestStartRejectsZooKeeperDataDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "version-2", "snapshot.0"), "ZooKeeper's")
	file := filepath.Join(dir, "zoo.cfg")
	writeFile(t, file, "tickTime=500\ndataDir="+dir+"\n")
	m := newMember(t, "one")
	m.Args = append(launch.Member{Bind: freePort(t)}.Args("--config", file), freeListeners...)
	before := fingerprint(t, dir)
	expectStartupError(t, m, file, "ZooKeeper", "start empty", "--data-dir")
	expectUnchanged(t, "ZooKeeper's directory", before, fingerprint(t, dir))
	m.Args = append(m.Args, "--data-dir", m.dir)
	m.StartForTest(t)
	m.waitReady(t)
}

func TestJoinRejectsDuplicateMemberName(t *testing.T) {
	t.Parallel()
	m := startOne(t, joinable)
	duplicate := newMember(t, "one", "--bind", freePort(t), "--join", m.Bind)
	expectStartupError(t, duplicate, "one", "--name")
	if err := connect(t, 4*time.Second, m).checkExists("/", true)(); err != nil {
		t.Errorf("read at the first member: %v", err)
	}
}
