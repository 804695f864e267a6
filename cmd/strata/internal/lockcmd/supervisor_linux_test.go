//go:build integration || long

package lockcmd

import (
	"testing"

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
