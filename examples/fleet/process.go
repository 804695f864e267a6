package main

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"sync"
)

// process controls the child process of one simulated host.
type process struct {
	host

	cmd   *exec.Cmd // nil while the host is stopped
	stdin io.Closer
	lines sync.WaitGroup // tracks the goroutine that reads the child's stdout
}

// start launches the host's process. It calls ready for each instance that becomes ready.
func (p *process) start(ctx context.Context, ready func(addr string)) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, self)
	cmd.Env = append(os.Environ(), hostVariable+"="+p.Name)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	p.cmd, p.stdin = cmd, in
	p.lines.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			ready(lines.Text())
		}
	})
	return json.NewEncoder(in).Encode(&p.host)
}

func (p *process) running() bool { return p.cmd != nil }

// kill terminates the host's process immediately, and waits for it to exit.
func (p *process) kill() {
	if p.cmd == nil {
		return
	}
	_ = p.cmd.Process.Kill()
	p.lines.Wait()
	_ = p.cmd.Wait() // the exit error only reports the kill
	p.stdin.Close()
	p.cmd = nil
}
