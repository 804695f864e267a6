//go:build integration || long

package lockcmd

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestExitStopsRemainingProcesses(t *testing.T) {
	j := newFixture(t).startJob()
	j.must(j.cmd.Process.Signal(unix.SIGTERM))
	j.expect("TERM\n")
	j.must(j.cmd.Process.Signal(unix.SIGQUIT))
	j.expect("")
	j.expectExit(9)
	if names := j.contenders(); len(names) != 0 {
		t.Errorf("contenders remain: %v", names)
	}
}

func TestDeletingLockZnodeTerminatesChildProcessGroup(t *testing.T) {
	j := newFixture(t).startJob()
	j.must(j.node.Delete(j.ctx, lockPath+"/"+j.contenders()[0]))
	j.expect("TERM\n")
	j.expect("")
	j.expectExit(exitLost)
}

func TestFailedSessionRenewalsTerminateChildProcessGroup(t *testing.T) {
	j := newFixture(t).startJob("--session-timeout", "4s")
	j.must(j.node.Close())
	j.expect("TERM\n")
	j.expect("")
	j.expectExit(exitLost)
}

func TestWatchdogKillsChildProcessesIfLockHolderIsKilled(t *testing.T) {
	j := newFixture(t).startJob("--session-timeout", "40s")
	j.must(j.cmd.Process.Kill())
	j.expect("")
	j.expectExit(-1)
	if len(j.contenders()) != 1 {
		t.Error("the group outlived the lock")
	}
}

func TestWatchdogKillsChildProcessesIfLockHolderIsSuspended(t *testing.T) {
	j := newFixture(t).startJob("--session-timeout", "4s")
	j.must(j.cmd.Process.Signal(unix.SIGSTOP))
	j.expect("")
	j.must(j.cmd.Process.Signal(unix.SIGCONT))
	j.expectExit(exitLost)
}

func TestFailedSessionRenewalsEndWaitForBackgroundProcesses(t *testing.T) {
	j := newFixture(t).startScript(copyLine+"exit 0", "--session-timeout", "4s")
	j.must(j.node.Close())
	j.expect("")
	j.expectExit(exitLost)
}

func TestWatchdogKillsBackgroundProcessesIfLockHolderIsSuspended(t *testing.T) {
	// The FIFO reaches EOF when the background process has been killed.
	f := newFixture(t)
	fifo := filepath.Join(t.TempDir(), "fifo")
	f.must(unix.Mkfifo(fifo, 0o600))
	j := f.startScript("exec 4<>"+fifo+"; "+copyLine+"exit 0", "--session-timeout", "4s")
	r, err := os.OpenFile(fifo, os.O_RDONLY|unix.O_NONBLOCK, 0)
	f.must(err)
	defer r.Close()
	f.must(r.SetReadDeadline(time.Now().Add(testTimeout)))
	f.must(j.cmd.Process.Signal(unix.SIGSTOP))
	_, err = io.ReadAll(r)
	f.must(err)
	f.must(j.cmd.Process.Signal(unix.SIGCONT))
	j.expectExit(exitLost)
}

// The wait is longer than the lease, so the watchdog must receive the renewals.
func TestDaemonIsStoppedWithNotice(t *testing.T) {
	f := newFixture(t)
	start := time.Now()
	f.startScript(copyLine+"exit 0").expectEnd(0, timeoutNotice)
	if took := time.Since(start); took < lingerTimeout {
		t.Errorf("the daemon was stopped after %v, want at least %v", took, lingerTimeout)
	}
}
