// Package process builds, starts and stops the child processes of tests and benchmarks.
//
// The caller describes a process with an exec.Cmd. This package collects its output, reaps it, and
// delivers signals. Only [StartForTest] needs a running test.
package process

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"
)

// failureLogLines is the number of log lines that a failed test shows for each process.
const failureLogLines = 60

// Options configures a process. The zero value keeps all output in memory.
type Options struct {
	// Name identifies the process in errors. The default is the base name of the program.
	Name string
	// LogFile is the file to which output is appended, so that it can span restarts. If empty, the
	// log is kept in memory.
	LogFile string
	// OnLine, if set, receives each complete line of stdout, which is then not logged. It is called
	// from one goroutine. The process does not count as exited while a call blocks.
	OnLine func(line string)
}

// Process is one execution of a command. Its methods are safe for concurrent use.
type Process struct {
	cmd    *exec.Cmd
	opts   Options
	log    Buffer // unused if there is a log file
	exited chan struct{}
}

// InNamespace returns a command line that runs argv in the named network namespace. The program
// replaces ip(8), so it receives signals directly.
func InNamespace(namespace string, argv ...string) []string {
	return slices.Concat([]string{"ip", "netns", "exec", namespace}, argv)
}

// Start starts cmd, and logs the output streams that cmd leaves nil. The caller must eventually
// call [Process.Kill], and must not call cmd.Wait.
func Start(cmd *exec.Cmd, opts Options) (*Process, error) {
	if opts.Name == "" {
		opts.Name = filepath.Base(cmd.Path)
	}
	p := &Process{cmd: cmd, opts: opts, exited: make(chan struct{})}
	if err := p.start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", opts.Name, err)
	}
	go func() {
		defer close(p.exited)
		_ = cmd.Wait() // State reports the result.
	}()
	return p, nil
}

func (p *Process) start() error {
	prepareSignals(p.cmd)
	if p.opts.OnLine != nil {
		p.cmd.Stdout = &lineWriter{onLine: p.opts.OnLine}
	}
	if p.opts.LogFile == "" {
		setDefaultOutput(p.cmd, &p.log)
		return p.cmd.Start()
	}
	file, err := os.OpenFile(p.opts.LogFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	fmt.Fprintln(file, time.Now().Format(time.StampMilli), "starting", p.cmd)
	setDefaultOutput(p.cmd, file)
	return p.cmd.Start()
}

// StartForTest is like [Start], but fails the test on error. It kills the process when the test
// finishes, and shows the end of the log if the test has failed.
func StartForTest(t testing.TB, cmd *exec.Cmd, opts Options) *Process {
	t.Helper()
	p, err := Start(cmd, opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("log of %s:\n%s", p, Tail(p.Log(), failureLogLines))
		}
	})
	return p
}

// String returns the name of the process.
func (p *Process) String() string { return p.opts.Name }

// Pid returns the process ID.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Exited is closed when the process has exited and all of its output has been collected.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Running reports whether the process has yet to exit.
func (p *Process) Running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// State returns the exit status, or nil while the process is running.
func (p *Process) State() *os.ProcessState {
	if p.Running() {
		return nil
	}
	return p.cmd.ProcessState
}

// Log returns the output logged so far. If the log file is unreadable, it returns the error text.
func (p *Process) Log() string {
	if p.opts.LogFile == "" {
		return p.log.String()
	}
	text, err := os.ReadFile(p.opts.LogFile)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// Signal sends sig. The error wraps os.ErrProcessDone if the process has exited.
func (p *Process) Signal(sig syscall.Signal) error {
	if err := p.signal(sig); err != nil {
		return fmt.Errorf("send signal %q to %s: %w", sig, p, err)
	}
	return nil
}

// Wait waits for the process to exit. It returns the exit code, or -1 if a signal terminated it.
func (p *Process) Wait(timeout time.Duration) (int, error) {
	select {
	case <-p.exited:
		return p.cmd.ProcessState.ExitCode(), nil
	case <-time.After(timeout):
		return 0, fmt.Errorf("%s is still running after %v", p, timeout)
	}
}

// Stop sends sig, unless the process has already exited, and then calls [Process.Wait].
func (p *Process) Stop(sig syscall.Signal, timeout time.Duration) (int, error) {
	if err := p.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return 0, err
	}
	return p.Wait(timeout)
}

// Kill sends SIGKILL and waits for the exit. If the command has Setpgid, it kills the whole process
// group. It does nothing if the process has already exited.
func (p *Process) Kill() {
	if !p.Running() {
		return
	}
	p.killGroup()
	_ = p.cmd.Process.Kill() // fails only if the process has just exited
	<-p.exited
}
