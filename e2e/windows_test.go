package e2e

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/mirror/disk"
	"github.com/strata-coord/strata/internal/testkit/platform"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/process"
)

// startOnWindows starts a member at a fixed address, and points the commands to it.
func startOnWindows(t *testing.T) *member {
	t.Helper()
	if !platform.Windows {
		t.Skip("the integration tests cover the commands on Unix")
	}
	m := newMember(t, "one", "--bind", freePort(t), "--admin-backup", "--admin-restore")
	m.restartForCommands(t)
	return m
}

func (m *member) restartForCommands(t *testing.T) {
	t.Helper()
	m.StartForTest(t)
	m.waitReady(t)
	t.Setenv("STRATA_MEMBERS", m.Bind)
	t.Setenv("STRATA_ADMIN", "http://"+m.Admin)
}

// killAndCheckLog kills the process, and checks that it has logged no failure.
func (m *member) killAndCheckLog(t *testing.T) {
	t.Helper()
	m.Kill()
	for line := range strings.Lines(m.Log()) {
		if strings.Contains(line, "level=ERROR") || strings.Contains(line, "failed to") {
			t.Errorf("%s has logged a failure: %s", m, line)
		}
	}
}

// wantCommand runs the binary, and checks its exit code and a part of its output.
func wantCommand(t *testing.T, code int, output string, args ...string) {
	t.Helper()
	p := process.StartForTest(t, exec.Command(binary, args...), process.Options{})
	got, err := p.Wait(waitTimeout)
	if err != nil || got != code || !strings.Contains(p.Log(), output) {
		t.Fatalf("strata %q = %d, %v, %q; want %d and %q", args, got, err, p.Log(), code, output)
	}
}

// awaitInFile waits until a process has saved text in a complete file in dir.
func awaitInFile(t *testing.T, dir, text string) {
	t.Helper()
	polltest.Until(t, dir+" contains "+text, 100*time.Millisecond, waitTimeout, func() bool {
		entries, _ := os.ReadDir(dir)
		return slices.ContainsFunc(entries, func(e os.DirEntry) bool {
			content, _ := os.ReadFile(filepath.Join(dir, e.Name()))
			return filepath.Ext(e.Name()) != ".next" && strings.Contains(string(content), text)
		})
	})
}

func TestWindowsMemberKeepsDataAcrossRestarts(t *testing.T) {
	m := startOnWindows(t)
	paths := []string{"/strong", "/config/readonly", "/services/eventual"}
	for _, path := range paths {
		wantCommand(t, 0, "", "set", path, "first")
	}
	awaitInFile(t, filepath.Join(m.dir, "eventual"), "first")
	wantCommand(t, 0, "leader", "status")
	wantCommand(t, 0, "strong", "ls", "/")
	wantCommand(t, 1, "in use", "serve", "--name", "one", "--data-dir", m.dir, "--bind", "127.0.0.1:0",
		"--zk-listen", "", "--admin-listen", "")
	wantCommand(t, 1, "the address is in use", "serve", "--data-dir", t.TempDir(), "--zk-listen", m.ZK,
		"--bind", "127.0.0.1:0", "--admin-listen", "")
	m.killAndCheckLog(t)
	if n := strings.Count(m.Log(), "not for production"); n != 1 {
		t.Errorf("the member has warned %d times that it is not for production, want once", n)
	}
	wantCommand(t, 1, "no member listens", "status")

	m.restartForCommands(t)
	wantCommand(t, 0, "", "config", "set", "/config/readonly", "second")
	wantCommand(t, 0, "", "rm", "/strong")
	m.killAndCheckLog(t)

	m.restartForCommands(t)
	wantCommand(t, 3, "does not exist", "get", "/strong")
	wantCommand(t, 0, "second", "config", "get", "/config/readonly")
	wantCommand(t, 0, "first", "get", "/services/eventual")
	m.killAndCheckLog(t)
}

func TestWindowsMemberRestoresBackups(t *testing.T) {
	m := startOnWindows(t)
	file := filepath.Join(t.TempDir(), "nightly backup.strata")
	wantCommand(t, 0, "", "set", "/app", "saved")
	wantCommand(t, 0, "", "backup", file)
	wantCommand(t, 0, "", "backup", file) // replaces the file
	wantCommand(t, 0, "", "set", "/app", "changed")
	wantCommand(t, 0, "", "restore", file, "--yes", "--no-wait")
	wantCommand(t, 0, "saved", "get", "/app")
	wantCommand(t, 0, "", "rm", "/app")
	wantCommand(t, 0, "", "restore", file, "--path", "/app")
	wantCommand(t, 0, "saved", "get", "/app")
	m.killAndCheckLog(t)

	if err := os.RemoveAll(m.dir); err != nil {
		t.Fatal(err)
	}
	wantCommand(t, 0, "", "restore", file, "--data-dir", m.dir, "--name", m.Name, "--bind", m.Bind)
	m.restartForCommands(t)
	wantCommand(t, 0, "saved", "get", "/app")
	m.killAndCheckLog(t)
}

func TestWindowsMemberRemovesOldSnapshotsAndSegments(t *testing.T) {
	m := startOnWindows(t)
	c := connect(t, 30*time.Second, m)
	c.makePath(t, "/app")
	value := make([]byte, 900<<10)
	for _, pattern := range []string{"snapshots/*[0-9]", "log/*.wal"} {
		var oldest string
		polltest.Until(t, "the oldest of "+pattern+" is removed", time.Millisecond, 5*time.Minute, func() bool {
			if _, err := c.Set("/app", value, -1); err != nil {
				t.Fatal(err)
			}
			names, _ := fs.Glob(os.DirFS(filepath.Join(m.dir, "strong")), pattern)
			if oldest == "" && len(names) > 0 {
				oldest = names[0]
			}
			return oldest != "" && !slices.Contains(names, oldest)
		})
	}
	wantCommand(t, 0, "", "set", "/app", "last")
	m.killAndCheckLog(t)

	m.restartForCommands(t)
	wantCommand(t, 0, "last", "get", "/app")
	m.killAndCheckLog(t)
}

func TestWindowsAgentServesItsDiskCache(t *testing.T) {
	m := startOnWindows(t)
	dir := t.TempDir()
	flags := []string{"--dir", dir, "--mirror", "/config"}
	wantValue := func(a *member, want string) {
		t.Helper()
		until(t, "the agent serves "+want, func() error {
			got, err := a.Request("GET", "/v1/config/value?path=/config/app", "", "")
			if err == nil && !strings.Contains(got, want) {
				err = fmt.Errorf("response = %s", got)
			}
			return err
		})
	}
	for _, value := range []string{"first", "second"} { // the second agent replaces the files
		wantCommand(t, 0, "", "set", "/config/app", value)
		a := startAgent(t, cluster{m}, flags...)
		wantValue(a, value)
		awaitInFile(t, filepath.Join(dir, disk.Folder), value)
		a.killAndCheckLog(t)
	}
	m.killAndCheckLog(t)
	wantValue(startAgent(t, cluster{m}, flags...), "second")
}

// holdLock starts "strata lock" with a command that keeps running, optionally below a wrapper. The
// result counts as exited only when that command has closed their common output too.
func holdLock(t *testing.T, path string, wrapper ...string) *process.Process {
	t.Helper()
	wantCommand(t, 0, "", "set", "/app", "value")
	args := slices.Concat([]string{"lock", path, "--session-timeout", "6s", "--"}, wrapper,
		[]string{binary, "watch", "/app"})
	p := process.StartForTest(t, exec.Command(binary, args...), process.Options{})
	polltest.Until(t, "the command runs", 10*time.Millisecond, waitTimeout, func() bool {
		return strings.Contains(p.Log(), "/app")
	})
	return p
}

func TestWindowsLockStopsItsCommand(t *testing.T) {
	m := startOnWindows(t)
	wantCommand(t, 7, "/locks/a", "lock", "/locks/a", "--", "cmd", "/c", "echo %STRATA_LOCK_PATH%& exit 7")

	p := holdLock(t, "/locks/a", "cmd", "/c", "call")
	wantCommand(t, 75, "", "lock", "/locks/a", "--no-wait", "--", binary, "version")
	if _, err := p.Stop(syscall.SIGKILL, waitTimeout); err != nil {
		t.Errorf("the command's child has outlived the holder: %v", err)
	}

	p = holdLock(t, "/locks/b")
	m.Kill()
	if code, err := p.Wait(waitTimeout); err != nil || code != 76 {
		t.Errorf("exit code after the loss of the lock = %d, %v; want 76", code, err)
	}
}

func TestWindowsCtrlCStopsGracefully(t *testing.T) {
	m := startOnWindows(t)
	if code, err := holdLock(t, "/locks/a").Stop(syscall.SIGINT, waitTimeout); err != nil || code != 0 {
		t.Errorf("exit code of the lock's holder = %d, %v; want its command's 0", code, err)
	}
	if code := m.signal(t, syscall.SIGINT); code != 0 {
		t.Errorf("exit code of the member = %d, want 0", code)
	}
}

func TestWindowsRefusesCommandsThatNeedUnix(t *testing.T) {
	if !platform.Windows {
		t.Skip("the commands work on Unix")
	}
	wantCommand(t, 1, "not supported on Windows", "config", "sync", "/config/app=app.conf")
	wantCommand(t, 1, "not supported on Windows", "migrate", "run", "--config", "zoo.cfg",
		"--key-file", "strata.key")
	wantCommand(t, 1, "Windows does not allow", "ca", "--dir", t.TempDir(), "--agent", "ca.")
	t.Setenv("PATH", t.TempDir())
	wantCommand(t, 1, "needs a Unix shell", "services", "register", "db", "127.0.0.1:1",
		"--check-command", "true")
}
