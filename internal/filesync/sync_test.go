package filesync_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/filesync"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/platform"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// fixture is an in-memory tree and a directory to sync it to.
type fixture struct {
	*memtier.Tier
	t   *testing.T
	dir string
}

type tree struct{ tier tiers.Tier }

func (t tree) Tier() tiers.Tier { return t.tier }

func newFixture(t *testing.T) *fixture {
	platform.SkipOnWindows(t, platform.NoFileSync)
	t.Parallel()
	l := &fixture{memtier.New(memtier.Options{}), t, t.TempDir()}
	t.Cleanup(l.Close)
	return l
}

func (l *fixture) file(name string) string { return filepath.Join(l.dir, name) }

// tempDir returns the temporary directory of the Syncers from newSyncer: "tmp" if that exists.
func (l *fixture) tempDir() string {
	if _, err := os.Stat(l.file("tmp")); err == nil {
		return l.file("tmp")
	}
	return os.TempDir()
}

func (l *fixture) put(path, value string) {
	l.t.Helper()
	if _, err := data.Put(l.t.Context(), tree{l.Tier}, path, []byte(value)); err != nil {
		l.t.Fatal(err)
	}
}

func (l *fixture) write(name, text string) {
	l.t.Helper()
	if err := os.WriteFile(l.file(name), []byte(text), 0o600); err != nil {
		l.t.Fatal(err)
	}
}

// expectFiles checks that the directory has exactly the given files, each written as NAME=CONTENT.
func (l *fixture) expectFiles(want ...string) {
	l.t.Helper()
	var got []string
	entries, err := os.ReadDir(l.dir)
	if err != nil {
		l.t.Fatal(err)
	}
	for _, e := range entries {
		text, err := os.ReadFile(l.file(e.Name()))
		if err != nil {
			l.t.Fatal(err)
		}
		got = append(got, e.Name()+"="+string(text))
	}
	if fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
		l.t.Errorf("files = %q, want %q", got, want)
	}
}

// sync runs one pass of a new Syncer, as a new process would.
func (l *fixture) sync(c filesync.Config) error {
	l.t.Helper()
	c.Tree, c.Output = tree{l.Tier}, l.t.Output()
	for i := range c.Targets {
		if !filepath.IsAbs(c.Targets[i].File) {
			c.Targets[i].File = l.file(c.Targets[i].File)
		}
	}
	s, err := filesync.New(c)
	if err != nil {
		return err
	}
	_, err = s.Sync(l.t.Context())
	return err
}

func (l *fixture) expectError(err error, want string) {
	l.t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		l.t.Errorf("error = %v, want one with %q", err, want)
	}
}

func oneTarget(path, file string) []filesync.Target {
	return []filesync.Target{{Path: path, File: file}}
}

func TestFileIsReplacedAndKeepsItsMode(t *testing.T) {
	l := newFixture(t)
	l.put("/config/a", "1\n")
	l.write("a", "0")
	if err := os.Symlink("a", l.file("link")); err != nil {
		t.Fatal(err)
	}
	if err := l.sync(filesync.Config{Targets: oneTarget("/config/a", "link")}); err != nil {
		t.Fatal(err)
	}
	info, err := os.Lstat(l.file("a"))
	if err != nil || info.Mode() != 0o600 {
		t.Errorf("mode = %v, %v, want the existing 0600", info.Mode(), err)
	}
	if err := l.sync(filesync.Config{Targets: oneTarget("/config/a", "a"), Mode: 0o640}); err != nil {
		t.Fatal(err)
	}
	if info, err = os.Lstat(l.file("a")); err != nil || info.Mode() != 0o640 {
		t.Errorf("mode = %v, %v, want the configured 0640", info.Mode(), err)
	}
	if info, err = os.Lstat(l.file("link")); err != nil || info.Mode()&fs.ModeSymlink == 0 {
		t.Errorf("Lstat(link) = %v, %v, want a symbolic link", info, err)
	}
	l.expectFiles("a=1\n", "link=1\n")
}

func TestFailedSyncLeavesPreviousFiles(t *testing.T) {
	l := newFixture(t)
	l.put("/config/a", "new a")
	l.put("/config/b", "new b")
	l.put("/config/empty", "")
	l.write("a", "old a")
	both := func(second string) []filesync.Target {
		return []filesync.Target{{Path: "/config/a", File: "a"}, {Path: second, File: "b"}}
	}
	for want, c := range map[string]filesync.Config{
		"does not exist": {Targets: both("/config/none")},
		"empty":          {Targets: both("/config/empty")},
		"check failed":   {Targets: both("/config/b"), Check: `grep -q "new a" "$STRATA_FILE"`},
		"previous files restored: reload failed: grep": {Targets: both("/config/b"),
			Exec: `grep -q "new b" "` + l.file("b") + `" && grep -q old "` + l.file("a") + `"`},
		"invalid PID":    {Targets: both("/config/b"), Signal: "HUP", PIDFile: "/dev/null"},
		"unknown signal": {Targets: both("/config/b"), Signal: "HUB", PIDFile: "/dev/null"},
		"more than once": {Targets: append(both("/config/b"), both("/config/b")...)},
		"unexpected":     {Targets: both("/config/b"), Render: true},
	} {
		if want == "unexpected" {
			l.put("/config/b", "{{ if }")
		}
		l.expectError(l.sync(c), want)
		if c.Exec != "" || want == "invalid PID" { // the reload fails with the old files too
			l.expectFiles(".a.strata-reload=", ".b.strata-reload=", "a=old a")
			l.remove(".a.strata-reload")
			l.remove(".b.strata-reload")
		}
		l.expectFiles("a=old a")
	}
}

// TestInterruptedUpdateIsCompletedByNextProcess covers a crash between replacing the files and
// running the reload command.
func TestInterruptedUpdateIsCompletedByNextProcess(t *testing.T) {
	l := newFixture(t)
	l.put("/config/a", "new")
	l.put("/config/b", "new")
	l.write("a", "new")
	l.write(".a.strata-old", "old")
	l.write("b", "new")
	l.write(".b.strata-none", "")
	c := filesync.Config{Targets: append(oneTarget("/config/a", "a"), oneTarget("/config/b", "b")...),
		Exec: `printf "$STRATA_FILES" > "` + l.file("reloaded") + `"`}
	if err := l.sync(c); err != nil {
		t.Fatal(err)
	}
	l.expectFiles("a=new", "b=new", "reloaded="+l.file("a")+"\n"+l.file("b"))
}

func TestTemplatesReadServicesAndValues(t *testing.T) {
	l := newFixture(t)
	l.put("/config/limits", "max: 5\n")
	l.put("/services/api/1", `{"id":"1","addr":"10.0.0.1:80","meta":{"zone":"b"}}`)
	l.put("/services/api/2", `{"id":"2","addr":"10.0.0.2:80"}`)
	templates := t.TempDir()
	source := filepath.Join(templates, "x.tmpl")
	text := `{{ range services "/services/api" }}server {{ .Addr }};{{ end }}
max {{ (value "/config/limits" | fromYaml).max }} {{ children "/config" | join "," }} {{ exists "/config/x" }}
`
	if err := os.WriteFile(source, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c := filesync.Config{Targets: []filesync.Target{{Template: source, File: "x"}}}
	if err := l.sync(c); err != nil {
		t.Fatal(err)
	}
	l.expectFiles("x=server 10.0.0.1:80;server 10.0.0.2:80;\nmax 5 limits false\n")
	if err := os.WriteFile(source, []byte(`{{ fail "no instances" }}`), 0o600); err != nil {
		t.Fatal(err)
	}
	l.expectError(l.sync(c), "no instances")
	l.expectFiles("x=server 10.0.0.1:80;server 10.0.0.2:80;\nmax 5 limits false\n")
}

func TestDiffReportsChangesWithoutWritingFiles(t *testing.T) {
	l := newFixture(t)
	l.put("/config/a", "1\n2\n")
	l.write("a", "1\n")
	s, err := filesync.New(filesync.Config{Tree: tree{l.Tier},
		Targets: oneTarget("/config/a", l.file("a"))})
	if err != nil {
		t.Fatal(err)
	}
	diff, err := s.Diff(t.Context())
	if err != nil || !strings.Contains(diff, "\n+2\n") || !strings.Contains(diff, l.file("a")) {
		t.Errorf("Diff() = %s, %v, want the added line and the file name", diff, err)
	}
	l.expectFiles("a=1\n")
}

func TestFollowSurvivesMemberCrashesAndQuorumLoss(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	t.Parallel()
	dir := t.TempDir()
	faketime.Test(t, func(t *testing.T) {
		c := coordtest.NewCluster(t, 3, coordtest.Seed(1))
		a := c.Agent(c.AddAgent())
		running := map[string]int{"m0": 0, "m1": 1, "m2": 2}
		file := filepath.Join(dir, "a")
		s, err := filesync.New(filesync.Config{Tree: a, Targets: oneTarget("/config/a", file)})
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		changed, failed := make(chan string, 10), make(chan error, 100)
		done := make(chan struct{})
		go func() {
			defer close(done)
			s.Follow(ctx, func(files []string, err error) {
				switch {
				case err != nil:
					failed <- err
					return
				case len(files) == 0: // recovery from an error
					return
				}
				text, err := os.ReadFile(file)
				if err != nil {
					t.Error(err)
				}
				changed <- string(text)
			})
		}()
		if err := <-failed; !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("error before the value exists = %v, want ErrNoNode", err)
		}
		kill := func() {
			name := a.Member()
			c.Crash(running[name])
			delete(running, name)
		}
		for _, value := range []string{"first", "second"} {
			for _, i := range running {
				if _, err := data.Put(t.Context(), c.Node(i), "/config/a", []byte(value)); err != nil {
					t.Fatal(err)
				}
				break
			}
			if got := <-changed; got != value {
				t.Errorf("file = %q, want %q", got, value)
			}
			kill()
		}
		for len(failed) > 0 {
			<-failed
		}
		<-time.After(2 * time.Minute)
		if text, err := os.ReadFile(file); err != nil || string(text) != "second" {
			t.Errorf(`file without a quorum = %q, %v, want "second"`, text, err)
		}
		stop()
		<-done
	})
}

// largeValueTier has the contract of a tier that supports large values.
type largeValueTier struct{ tiers.Tier }

func (g largeValueTier) Contract(path string) tiers.Contract {
	c := g.Tier.Contract(path)
	c.Linearizable = c.Linearizable && !tiers.AtOrBelow(path, tiers.OwnPath)
	return c
}

func (l *fixture) putLarge(value []byte) {
	l.t.Helper()
	if _, err := large.Put(l.t.Context(), largeValueTier{l.Tier}, large.Write{
		Path: "/config/a", Value: value, Version: tiers.AnyVersion,
	}); err != nil {
		l.t.Fatal(err)
	}
}

func TestLargeValuesAreSyncedAndRolledBack(t *testing.T) {
	l := newFixture(t)
	value := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	l.putLarge(value)
	expectValue := func(file string) {
		t.Helper()
		if got, err := os.ReadFile(l.file(file)); err != nil || !bytes.Equal(got, value) {
			t.Errorf("%s has %d bytes, want %d; %v", file, len(got), len(value), err)
		}
	}
	sync := filesync.Config{Targets: oneTarget("/config/a", "a"), Exec: l.inDir("echo run >> log")}
	for range 2 { // the second pass changes nothing
		if err := l.sync(sync); err != nil {
			t.Fatal(err)
		}
		expectValue("a")
	}
	value[len(value)/2]++
	l.putLarge(value)
	sync.Exec = "false"
	l.expectError(l.sync(sync), "previous files restored")
	value[len(value)/2]--
	expectValue("a")
	value[len(value)/2]++
	sync.Exec = l.inDir("echo run >> log")
	if err := l.sync(sync); err != nil {
		t.Fatal(err)
	}
	expectValue("a")
	if log, err := os.ReadFile(l.file("log")); string(log) != "run\nrun\n" {
		t.Errorf("reload log = %q, %v, want two runs", log, err)
	}
	l.write("t", `{{ len (value "/config/a") }}`)
	if err := l.sync(filesync.Config{Targets: []filesync.Target{{Template: l.file("t"),
		File: "b"}}}); err != nil {
		t.Fatal(err)
	}
	if n, err := os.ReadFile(l.file("b")); string(n) != "1048576" {
		t.Errorf("length in the template = %s, %v, want 1048576", n, err)
	}
}
