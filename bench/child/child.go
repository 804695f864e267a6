// Package child runs the benchmark's helper processes, which exchange lines of text with their
// parent over standard input and output.
package child

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"github.com/strata-coord/strata/internal/testkit/process"
)

// Process is a running helper. The caller must call Close or Kill.
type Process struct {
	In  io.Writer     // the helper's standard input
	Out *bufio.Reader // the helper's standard output

	process       *process.Process
	stdin, stdout *os.File
	ignoreContext func() bool
}

// StartSelf runs the benchmark's own binary with the given arguments.
func StartSelf(ctx context.Context, args ...string) (*Process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return Start(ctx, exec.Command(self, args...))
}

// Start starts cmd, and kills it when ctx is canceled. The helper gets its own process group, so
// that Ctrl-C reaches only the parent.
func Start(ctx context.Context, cmd *exec.Cmd) (*Process, error) {
	childIn, stdin, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer childIn.Close()
	stdout, childOut, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, stdin.Close())
	}
	defer childOut.Close()
	cmd.Stdin, cmd.Stdout = childIn, childOut
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	p, err := process.Start(cmd, process.Options{})
	if err != nil {
		return nil, errors.Join(err, stdin.Close(), stdout.Close())
	}
	return &Process{In: stdin, Out: bufio.NewReader(stdout), process: p, stdin: stdin,
		stdout: stdout, ignoreContext: context.AfterFunc(ctx, p.Kill)}, nil
}

// PID returns the process ID.
func (p *Process) PID() int { return p.process.Pid() }

// ReadLine returns the next line of output without surrounding space. If the helper has exited, the
// error includes the last line of its standard error.
func (p *Process) ReadLine() (string, error) {
	line, err := p.Out.ReadString('\n')
	if err != nil {
		return "", fmt.Errorf("read the output of %s: %w", p.process, errors.Join(err, p.Close()))
	}
	return strings.TrimSpace(line), nil
}

// Request sends one line and returns the next line of output.
func (p *Process) Request(line string) (string, error) {
	if _, err := fmt.Fprintln(p.In, line); err != nil {
		return "", err
	}
	return p.ReadLine()
}

// Close closes the helper's input and waits for it to exit. It returns an error unless the exit
// status is 0.
func (p *Process) Close() error {
	p.stdin.Close()
	<-p.process.Exited()
	p.ignoreContext()
	p.stdout.Close()
	if state := p.process.State(); !state.Success() {
		return fmt.Errorf("%s: %s", state, strings.TrimSpace(process.Tail(p.process.Log(), 1)))
	}
	return nil
}

// Kill sends SIGKILL and waits for the helper to exit. It may be called more than once.
func (p *Process) Kill() {
	p.process.Kill()
	_ = p.Close() // the exit status reports only the signal
}
