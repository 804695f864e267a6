package filesync_test

import (
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/filesync"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/platform"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func (l *fixture) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *fixture) remove(name string) {
	l.t.Helper()
	l.must(os.RemoveAll(l.file(name)))
}

func (l *fixture) expectFile(name, want string) {
	l.t.Helper()
	if got, err := os.ReadFile(l.file(name)); err != nil || string(got) != want {
		l.t.Fatalf("%s = %.80q, %v; want %.80q", name, got, err, want)
	}
}

func (l *fixture) expectMode(name string, want fs.FileMode) {
	l.t.Helper()
	info, err := os.Stat(l.file(name))
	l.must(err)
	if got := info.Mode().Perm(); got != want {
		l.t.Errorf("%s has mode %o, want %o", name, got, want)
	}
}

func (l *fixture) inDir(command string) string { return "cd '" + l.dir + "'; " + command }

// newSyncer returns a function that runs one pass of a long-lived Syncer.
func (l *fixture) newSyncer(c filesync.Config) func() error {
	l.t.Helper()
	if c.Tree == nil {
		c.Tree = tree{l.Tier}
	}
	s, err := filesync.New(c)
	l.must(err)
	s.SetTempDir(l.tempDir())
	return func() error {
		_, err := s.Sync(l.t.Context())
		return err
	}
}

// For simulated days, the test changes the file and its inputs. Each change must cause exactly one
// update of the file, and idle hours must cause none.
func TestSyncedFileConvergesAfterEachDisturbance(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	t.Parallel()
	faketime.TestWithin(t, 20*24*time.Hour, func(t *testing.T) {
		l := &fixture{memtier.New(memtier.Options{}), t, t.TempDir()}
		defer l.Close()
		const text = `{{ exists "/config/optional" }} {{ (value "/config/a" | fromJson).n }}`
		l.write("template", text)
		n, optional, suffix := 0, false, ""
		put := func() { l.put("/config/a", fmt.Sprintf(`{"n": %d}`, n)) }
		put()
		l.must(os.Mkdir(l.file("etc"), 0o700))
		s, err := filesync.New(filesync.Config{Tree: tree{l.Tier}, Mode: 0o640,
			Targets: []filesync.Target{{Template: l.file("template"), File: l.file("etc/a")}}})
		l.must(err)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		updates := make(chan struct{}, 2)
		wg.Go(func() {
			s.Follow(ctx, func(changed []string, _ error) {
				if len(changed) > 0 && len(updates) < cap(updates) {
					updates <- struct{}{}
				}
			})
		})
		expectAfter := func(d time.Duration) {
			time.Sleep(d)
			synctest.Wait()
			l.expectFile("etc/a", fmt.Sprintf("%v %d%s", optional, n, suffix))
			l.expectMode("etc/a", 0o640)
			l.expectMode("etc", 0o700)
		}
		disturbances := []func(){
			func() { n++; put(); expectAfter(time.Second) },
			func() { l.remove("etc/a") },
			func() { l.remove("etc") },
			func() { l.write("etc/a", "edited") },
			func() { l.must(os.Chmod(l.file("etc/a"), 0o666)) },
			func() { suffix += "!"; l.write("template", text+suffix) },
			func() {
				op := tiers.Op{Kind: tiers.OpDelete, Path: "/config/optional",
					Version: tiers.AnyVersion}
				if optional = !optional; optional {
					l.put(op.Path, "")
					return
				}
				_, err := tiers.Do(ctx, l.Tier, tiers.Txn{Ops: []tiers.Op{op}})
				l.must(err)
			},
			func() {
				l.put("/config/a", "{invalid")
				expectAfter(time.Hour)
				l.remove("etc/a")
				expectAfter(61 * time.Second)
				n++
				put()
			},
		}
		expectAfter(time.Hour)
		<-updates
		random := rand.New(rand.NewPCG(1, 2))
		for range longtest.Pick(2, 14) { // days
			for _, i := range random.Perm(len(disturbances)) {
				disturbances[i]()
				expectAfter(31 * time.Second)
				expectAfter(3 * time.Hour)
				if len(updates) != 1 {
					t.Fatalf("disturbance %d caused %d updates, want 1", i, len(updates))
				}
				<-updates
			}
		}
	})
}

func TestRollbackRestartsService(t *testing.T) {
	l := newFixture(t)
	c := filesync.Config{Targets: oneTarget("/config/a", "a"),
		Exec: l.inDir("rm -f running; test ! -e broken && grep -q good a && cp a running")}
	l.put("/config/a", "good")
	l.must(l.sync(c))
	l.put("/config/a", "typo")
	l.expectError(l.sync(c), "previous files restored")
	l.expectFiles("a=good", "running=good")

	// A pending reload survives a restart, whether or not the next value can be rendered.
	for _, next := range []string{"good", ""} {
		l.put("/config/a", "typo")
		l.write("broken", "")
		l.expectError(l.sync(c), "they also failed")
		l.remove("broken")
		l.put("/config/a", next)
		if err := l.sync(c); (err != nil) != (next == "") {
			t.Errorf("sync with value %q = %v, want an error only for the empty value", next, err)
		}
		l.expectFiles("a=good", "running=good")
	}
}

func TestInterruptedUpdateReloadsRestoredFile(t *testing.T) {
	l := newFixture(t)
	l.put("/config/a", "good")
	l.write("a", "typo")
	l.write(".a.strata-old", "good")
	l.must(l.sync(filesync.Config{Targets: oneTarget("/config/a", "a"), Exec: l.inDir("cp a running")}))
	l.expectFiles("a=good", "running=good")
}

func TestFilesAreWrittenEvenIfStoppedServiceFailsToReload(t *testing.T) {
	l := newFixture(t)
	l.put("/config/a", "1")
	pass := l.newSyncer(filesync.Config{Targets: oneTarget("/config/a", l.file("a")),
		Exec: l.inDir("test -e running && cp a running")})
	for range 2 { // on a new host, and after a deletion
		l.remove("a")
		l.remove("running")
		l.expectError(pass(), "reload failed")
		l.expectFile("a", "1")
		l.write("running", "")
		l.must(pass())
		l.expectFiles("a=1", "running=1")
	}
}

// Files are written even while the PID file is missing, empty or stale.
func TestReloadSignalIsDeferredUntilServiceRuns(t *testing.T) {
	l := newFixture(t)
	pass := l.newSyncer(filesync.Config{Targets: oneTarget("/config/a", l.file("a")),
		Signal: "TERM", PIDFile: l.file("pid")})
	for _, value := range []string{"missing PID file", "empty PID file"} {
		l.put("/config/a", value)
		l.must(pass())
		l.expectFile("a", value)
		l.write("pid", "")
	}
	service := exec.CommandContext(t.Context(), "sleep", "60")
	l.must(service.Start())
	l.write("pid", fmt.Sprintln(service.Process.Pid))
	l.must(pass())
	l.expectError(service.Wait(), "terminated")

	l.put("/config/a", "stale PID file")
	l.must(l.sync(filesync.Config{Targets: oneTarget("/config/a", "a"),
		Signal: "URG", PIDFile: l.file("pid")})) // ignored by default, should the PID be reused
	l.expectFile("a", "stale PID file")
}

func TestSyncRestoresLocallyModifiedLargeFile(t *testing.T) {
	l := newFixture(t)
	value := strings.Repeat("a", 2<<20)
	l.putLarge([]byte(value))
	pass := l.newSyncer(filesync.Config{Targets: oneTarget("/config/a", l.file("a"))})
	l.must(pass())
	l.must(pass())
	l.write("a", "b"+value[1:])
	l.must(os.Chtimes(l.file("a"), time.Time{}, time.Unix(1, 0))) // timestamps may be coarse
	l.must(pass())
	l.expectFile("a", value)
}

func TestCheckCommandValidatesNewContentOfIncludedFiles(t *testing.T) {
	l := newFixture(t)
	l.put("/config/main", "main")
	l.write("unmanaged", "x")
	c := filesync.Config{
		Targets: append(oneTarget("/config/main", "etc/main"),
			oneTarget("/config/part", "etc/d/part")...),
		Check: `cd "${STRATA_FILE%/*}" && grep -q ^main "$STRATA_FILE" && test -s ../unmanaged ` +
			`&& grep -q ^part d/*`}
	for _, value := range []string{"part 1", "part 2"} {
		l.put("/config/part", value)
		l.must(l.sync(c))
		l.expectFile("etc/d/part", value)
	}
	l.put("/config/part", "typo")
	l.expectError(l.sync(c), "check failed")
	// An absolute include reads the installed file, which proves nothing about the candidate.
	c.Check = l.inDir(`grep -q ^main "$STRATA_FILE" && grep -q ^part etc/d/part`)
	l.expectError(l.sync(c), "relative path")
	l.expectFile("etc/d/part", "part 2")
	l.expectFile("unmanaged", "x")
}
