package migratecmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"time"

	"github.com/strata-coord/strata/internal/sys/fileowner"
)

// maxErrorOutput limits the output of a command that an error includes, in bytes.
const maxErrorOutput = 300

// command is one run of --stop-command or --start-command, in its own process group. It may never
// return, and it outlives this process, because it can be ZooKeeper itself. It is safe for
// concurrent use.
type command struct {
	flag    string
	process *os.Process
	started time.Time

	done  chan struct{} // closed after ended and err are set
	ended time.Time
	err   error
}

// startCommand starts cmd. If cmd fails, its error includes the result of output.
func startCommand(flag string, cmd *exec.Cmd, output func() string) (*command, error) {
	setProcessGroup(cmd)
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("%s failed: %w", flag, err)
	}
	c := &command{flag: flag, process: cmd.Process, started: time.Now(), done: make(chan struct{})}
	go func() { // kill joins this goroutine, unless the command outlives the process
		defer close(c.done)
		err := cmd.Wait()
		c.ended, c.err = time.Now(), commandError(flag, err, output())
	}()
	return c, nil
}

func commandError(flag string, err error, output string) error {
	switch {
	case err == nil, errors.Is(err, exec.ErrWaitDelay):
		return nil
	case output == "":
		return fmt.Errorf("%s failed: %w", flag, err)
	}
	return fmt.Errorf("%s failed: %w: %.*q", flag, err, maxErrorOutput, output)
}

// isRunning reports whether the command has not returned yet. c may be nil.
func (c *command) isRunning() bool {
	if c == nil {
		return false
	}
	select {
	case <-c.done:
		return false
	default:
		return true
	}
}

// describeDelay describes a command that has not returned.
func (c *command) describeDelay() string {
	return fmt.Sprintf("%s has not returned after %v", c.flag, time.Since(c.started).Round(time.Second))
}

// kill kills the command's process group, unless the command has returned. c may be nil.
func (c *command) kill() {
	// A command that runs as another user cannot be killed, so do not wait for it.
	if c.isRunning() && killGroup(c.process) == nil {
		select {
		case <-c.done:
		case <-time.After(time.Second):
		}
	}
}

// lastLine passes output on to stderr, and retains its last line.
type lastLine struct{ text string }

func (l *lastLine) Write(b []byte) (int, error) {
	if line := bytes.TrimSpace(b); len(line) > 0 {
		l.text = string(line[bytes.LastIndexByte(line, '\n')+1:])
	}
	return os.Stderr.Write(b)
}

// pipedShell returns a shell whose output passes through this process. It is unsuitable for a
// command that starts a server, which would lose its output.
func pipedShell(ctx context.Context, args ...string) (cmd *exec.Cmd, output func() string) {
	cmd, out := exec.CommandContext(ctx, "/bin/sh", args...), new(lastLine)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = out, out, 100*time.Millisecond
	return cmd, func() string { return out.text }
}

// checkSyntax lets the shell parse a command without running it.
func checkSyntax(ctx context.Context, flag, line string) error {
	cmd, output := pipedShell(ctx, "-n", "-c", line)
	err := cmd.Run()
	return commandError("parsing "+flag, err, output())
}

// createOutput replaces the file at path with an empty one, without following a link.
func createOutput(path string) (f *os.File, err error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	err = fileowner.Adopt(path, func() (err error) {
		f, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL|os.O_APPEND, 0o600)
		return err
	})
	if err != nil && f != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, err
}

// readTail returns the end of f, or "" if it cannot be read.
func readTail(f *os.File) string {
	info, err := f.Stat()
	if err != nil {
		return ""
	}
	b := make([]byte, maxErrorOutput)
	n, err := f.ReadAt(b, max(0, info.Size()-maxErrorOutput))
	if err != nil && !errors.Is(err, io.EOF) {
		return ""
	}
	return string(bytes.TrimSpace(b[:n]))
}
