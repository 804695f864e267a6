//go:build unix

package process

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

const timeout = time.Minute

func shell(script string) *exec.Cmd { return exec.Command("sh", "-c", script) }

func wantExit(t *testing.T, p *Process, want int) {
	t.Helper()
	if got, err := p.Wait(timeout); err != nil || got != want {
		t.Fatalf("Wait() = %d, %v; want exit code %d", got, err, want)
	}
}

func TestOnLineReceivesCompleteStdoutLines(t *testing.T) {
	var lines []string
	p := StartForTest(t, shell(`printf o; echo error >&2; printf 'ne\n\ntwo\npartial'; exit 3`),
		Options{OnLine: func(line string) { lines = append(lines, line) }})
	wantExit(t, p, 3)
	if want := []string{"one", "", "two"}; !slices.Equal(lines, want) {
		t.Errorf("lines = %q, want %q", lines, want)
	}
	if got, want := p.Log(), "error\n"; got != want {
		t.Errorf("Log() = %q, want %q", got, want)
	}
}

func TestLogFileSpansRestarts(t *testing.T) {
	opts := Options{LogFile: filepath.Join(t.TempDir(), "log")}
	wantExit(t, StartForTest(t, shell("echo first"), opts), 0)
	p := StartForTest(t, shell("echo second >&2"), opts)
	wantExit(t, p, 0)
	if log := p.Log(); !strings.Contains(log, "\nfirst\n") || Tail(log, 1) != "second\n" {
		t.Errorf("Log() = %q, want the output of both runs", log)
	}
}

func TestProcessCanBePausedResumedAndStopped(t *testing.T) {
	p := StartForTest(t, exec.Command("sleep", "600"), Options{})
	if err := p.Pause(timeout); err != nil {
		t.Fatal(err)
	}
	if code, err := p.Wait(time.Millisecond); err == nil || p.State() != nil {
		t.Fatalf("Wait() while paused = %d, %v; want a timeout", code, err)
	}
	if err := p.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	for range 2 { // The second call finds the process exited.
		if code, err := p.Stop(syscall.SIGTERM, timeout); err != nil || code != -1 {
			t.Errorf("Stop() = %d, %v; want -1", code, err)
		}
	}
	if err := p.Signal(syscall.SIGTERM); !errors.Is(err, os.ErrProcessDone) {
		t.Errorf("Signal() after exit = %v, want %v", err, os.ErrProcessDone)
	}
}

func TestKillTerminatesProcessGroup(t *testing.T) {
	cmd := shell("sleep 600 & echo started; wait")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	started := make(chan struct{})
	p := StartForTest(t, cmd, Options{OnLine: func(string) { close(started) }})
	<-started
	p.Kill() // This would block if the grandchild kept the output pipe open.
	wantExit(t, p, -1)
}

func TestStartErrorNamesProcess(t *testing.T) {
	_, err := Start(exec.Command(filepath.Join(t.TempDir(), "missing")), Options{Name: "member"})
	if !errors.Is(err, os.ErrNotExist) || !strings.HasPrefix(err.Error(), "start member: ") {
		t.Errorf("Start() = %v, want a not-exist error that names the process", err)
	}
}

func TestBinaryReturnsPrebuiltPathFromEnvironment(t *testing.T) {
	want := filepath.Join(t.TempDir(), "prebuilt")
	t.Setenv(BinaryEnv, want)
	if got, err := Binary(t.TempDir()); err != nil || got != want {
		t.Errorf("Binary() = %q, %v; want %q", got, err, want)
	}
}
