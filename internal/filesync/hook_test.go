//go:build unix

package filesync_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/filesync"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

func (l *fixture) awaitFile(name string) {
	l.t.Helper()
	polltest.Until(l.t, name+" exists", 10*time.Millisecond, time.Minute, func() bool {
		_, err := os.Stat(l.file(name))
		return err == nil
	})
}

// killAtCleanup kills the process whose ID a hook writes to the file "pid".
func (l *fixture) killAtCleanup() {
	l.t.Cleanup(func() {
		text, _ := os.ReadFile(l.file("pid"))
		if pid, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil {
			syscall.Kill(pid, syscall.SIGKILL)
		}
	})
}

// startService is a hook that starts a service. Once the file "go" exists, the service writes more
// than a pipe can hold, and then creates the file "survived".
const startService = `(until [ -e go ]; do sleep 0.05; done
head -c 3000000 /dev/zero && echo error >&2 && touch survived) & echo $! > pid; echo started`

func TestServiceStartedByHookKeepsRunning(t *testing.T) {
	l := newFixture(t)
	l.killAtCleanup()
	l.put("/config/a", "1")
	var output bytes.Buffer
	l.must(l.newSyncer(filesync.Config{Targets: oneTarget("/config/a", l.file("a")),
		Exec: l.inDir(startService), Output: &output})())
	l.write("go", "")
	l.awaitFile("survived")
	if got := output.String(); got != "started\n" {
		t.Errorf("output = %.80q, want only that of the hook", got)
	}
}

func TestServiceStartedByHookOutlivesKilledSyncer(t *testing.T) {
	const dirVariable = "FILESYNC_TEST_DIR"
	l := newFixture(t)
	if dir := os.Getenv(dirVariable); dir != "" { // in the child process, which its hook kills
		l.dir = dir
		l.put("/config/a", "1")
		l.must(l.sync(filesync.Config{Targets: oneTarget("/config/a", "a"),
			Exec: l.inDir(startService + "; kill -KILL $PPID")}))
		return
	}
	l.killAtCleanup()
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), dirVariable+"="+l.dir, "TMPDIR="+l.dir)
	l.expectError(child.Run(), "killed")
	l.write("go", "")
	l.awaitFile("survived")
}

// slowWriter counts bytes. Until the file "pid" exists, it blocks like a stalled log.
type slowWriter struct {
	l       *fixture
	written int
}

func (w *slowWriter) Write(b []byte) (int, error) {
	w.l.awaitFile("pid")
	w.written += len(b)
	return len(b), nil
}

func TestServiceThatWritesWithoutEndDoesNotBlockUpdate(t *testing.T) {
	l := newFixture(t)
	l.killAtCleanup()
	l.put("/config/a", "1")
	l.must(l.newSyncer(filesync.Config{Targets: oneTarget("/config/a", l.file("a")),
		Exec: l.inDir("yes & echo $! > pid")})())
	l.expectFile("a", "1")
}

func TestAllOutputOfHookIsForwarded(t *testing.T) {
	l := newFixture(t)
	l.put("/config/a", "1")
	const size = 50000 // fits into a pipe, so the hook exits before the output is forwarded
	output := &slowWriter{l: l}
	l.must(l.newSyncer(filesync.Config{Targets: oneTarget("/config/a", l.file("a")), Output: output,
		Exec: l.inDir(fmt.Sprintf("echo; head -c %d /dev/zero >&2; touch pid", size-1))})())
	if output.written != size {
		t.Errorf("forwarded %d bytes, want %d", output.written, size)
	}
}

func TestHookIsKilledAfterHookTimeout(t *testing.T) {
	l := newFixture(t)
	l.put("/config/a", "new")
	l.write("a", "old")
	for _, c := range []filesync.Config{{Check: "sleep 600"}, {Exec: "sleep 600"}} {
		c.Targets, c.HookTimeout = oneTarget("/config/a", "a"), 50*time.Millisecond
		l.expectError(l.sync(c), "timed out after 50ms: raise --hook-timeout")
		l.expectFile("a", "old")
	}
}

func TestShutdownDuringHook(t *testing.T) {
	const hang = "touch started; sleep 600"
	for _, c := range []struct {
		name, check, exec string
		grace             time.Duration
		wantErr           string
		wantFiles         []string
	}{
		{name: "check is killed", check: hang, grace: time.Hour,
			wantErr: "file sync is stopping", wantFiles: []string{"a=old"}},
		{name: "short reload finishes", grace: time.Hour,
			exec:      "touch started; until [ -e stopping ]; do sleep 0.05; done; sleep 0.1",
			wantFiles: []string{"a=new"}},
		{name: "long reload is killed and stays pending", exec: hang, grace: 50 * time.Millisecond,
			wantErr: "file sync is stopping", wantFiles: []string{".a.strata-reload=", "a=old"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newFixture(t)
			l.put("/config/a", "new")
			l.write("a", "old")
			s, err := filesync.New(filesync.Config{Tree: tree{l.Tier}, HookTimeout: time.Hour,
				Targets: oneTarget("/config/a", l.file("a")),
				Check:   l.inDir(c.check), Exec: l.inDir(c.exec)})
			l.must(err)
			s.SetShutdownGrace(c.grace)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			result := make(chan error, 1)
			go func() {
				_, err := s.Sync(ctx)
				result <- err
			}()
			l.awaitFile("started")
			cancel()
			l.write("stopping", "")
			select {
			case err = <-result:
			case <-time.After(time.Minute):
				t.Fatal("Sync has not returned a minute after its context was canceled")
			}
			if c.wantErr == "" {
				l.must(err)
			} else {
				l.expectError(err, c.wantErr)
			}
			l.remove("started")
			l.remove("stopping")
			l.expectFiles(c.wantFiles...)
		})
	}
}

func TestOnlyFirstLineOfPIDFileIsParsed(t *testing.T) {
	l := newFixture(t)
	c := filesync.Config{Targets: oneTarget("/config/a", "a"), Signal: "TERM", PIDFile: l.file("pid")}
	for _, format := range []string{
		"%d\n/var/lib/postgresql\n1700000000\n5432\n",
		"\n  %d \r\nready\r\n",
		"%d\n" + strings.Repeat("x", 1<<20),
	} {
		service := exec.CommandContext(t.Context(), "sleep", "60")
		l.must(service.Start())
		l.write("pid", fmt.Sprintf(format, service.Process.Pid))
		l.put("/config/a", fmt.Sprint(service.Process.Pid))
		l.must(l.sync(c))
		l.expectError(service.Wait(), "terminated")
	}
	l.put("/config/a", "next")
	l.write("pid", "ready\n2147483647\n")
	l.expectError(l.sync(c), "invalid PID")
}
