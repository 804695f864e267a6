//go:build unix

package process

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"
)

func prepareSignals(*exec.Cmd) {}

func (p *Process) signal(sig syscall.Signal) error { return p.cmd.Process.Signal(sig) }

// killGroup kills the process group, if the command has its own.
func (p *Process) killGroup() {
	if attr := p.cmd.SysProcAttr; attr != nil && attr.Setpgid {
		_ = syscall.Kill(-p.Pid(), syscall.SIGKILL) // fails only if the process has just exited
	}
}

// Resume reverts [Process.Pause].
func (p *Process) Resume() error { return p.Signal(syscall.SIGCONT) }

// Pause sends SIGSTOP; SIGCONT reverts it. The signal takes effect asynchronously, so on Linux
// Pause also waits until every thread has stopped.
func (p *Process) Pause(timeout time.Duration) error {
	if err := p.Signal(syscall.SIGSTOP); err != nil || runtime.GOOS != "linux" {
		return err
	}
	deadline := time.Now().Add(timeout)
	poll := time.NewTicker(10 * time.Millisecond)
	defer poll.Stop()
	for !p.allThreadsStopped() {
		if time.Now().After(deadline) {
			return fmt.Errorf("%s has not stopped %v after SIGSTOP", p, timeout)
		}
		<-poll.C
	}
	return nil
}

func (p *Process) allThreadsStopped() bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.Pid()))
	for _, path := range threads {
		data, _ := os.ReadFile(path)
		// The state follows the thread's name, which is in parentheses.
		stat := string(data)
		if !strings.HasPrefix(stat[strings.LastIndexByte(stat, ')')+1:], " T") {
			return false
		}
	}
	return len(threads) > 0
}
