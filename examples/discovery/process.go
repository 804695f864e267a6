package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
)

// These environment variables give a child process its instance name and a member's address.
const (
	nameVariable   = "STRATA_EXAMPLE_INSTANCE"
	memberVariable = "STRATA_EXAMPLE_MEMBER"
)

// process is a child process that runs one instance.
type process struct {
	cmd      *exec.Cmd
	commands io.WriteCloser
}

func start(ctx context.Context, name, member string) (*process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	p := &process{cmd: exec.CommandContext(ctx, self)}
	p.cmd.Env = append(os.Environ(), nameVariable+"="+name, memberVariable+"="+member)
	p.cmd.Stderr = os.Stderr
	if p.commands, err = p.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	return p, p.cmd.Start()
}

// toggleHang makes the instance hang, or resume if it is already hanging.
func (p *process) toggleHang() error {
	_, err := fmt.Fprintln(p.commands)
	return err
}

// signal sends s to the instance, waits for it to exit, and returns its exit error.
func (p *process) signal(s os.Signal) error {
	if err := p.cmd.Process.Signal(s); err != nil {
		return err
	}
	return p.cmd.Wait()
}
