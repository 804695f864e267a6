package discovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
)

// outputGrace is how long output is still read after a command has exited. It only matters if a
// process outside the command's process group holds the output open.
const outputGrace = 100 * time.Millisecond

// maxOutputBytes limits how much of a command's output is examined. It is the limit of Nagios.
const maxOutputBytes = 4 << 10

// Command returns a check that runs a program, without a shell. Exit status 0 passes, and any other
// status fails:
//
//	Command(every, "pg_isready", "-h", "10.0.0.6")
//
// Status 1 is only a warning if the first line of stdout contains "WARNING", as that of a Nagios
// plugin does. An instance with a warning still receives calls.
//
// The error includes the start of the program's stdout, followed by that of its stderr.
//
// On Unix, the program runs in its own process group, which is killed when the program exits, when
// Check.Timeout expires and when the registration is closed. On other systems, only the program
// itself is killed.
func Command(every time.Duration, name string, args ...string) Check {
	return Check{Every: every, Probe: func(ctx context.Context) error {
		stdout, stderr, err := runCommand(ctx, name, args)
		firstLine, _, _ := strings.Cut(stdout, "\n")
		exit, exited := errors.AsType[*exec.ExitError](err)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("check %s: killed: %w", name, ctxerr.Of(ctx))
		case exited && exit.ExitCode() == 1 && strings.Contains(firstLine, "WARNING"):
			err = ErrWarning
		}
		return fmt.Errorf("check %s: %w: %s", name, err, short(stdout+" "+stderr, maxExcerptBytes))
	}}
}

// runCommand runs a program until it exits or ctx is done, and then kills its remaining children.
// It returns the first maxOutputBytes of each output.
func runCommand(ctx context.Context, name string, args []string) (stdout, stderr string, err error) {
	outPipe, err := newOutputPipe()
	if err != nil {
		return "", "", err
	}
	errPipe, err := newOutputPipe()
	if err != nil {
		return outPipe.close(ctx), "", err
	}

	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stdout, cmd.Stderr = outPipe.writer, errPipe.writer
	setProcessGroup(cmd)
	if err = cmd.Start(); err == nil {
		err = cmd.Wait()
		killProcessGroup(cmd.Process.Pid)
	}
	return outPipe.close(ctx), errPipe.close(ctx), err
}

// outputPipe collects one output of a command. With a pipe created by os/exec, Wait would also wait
// for children that inherit it.
type outputPipe struct {
	reader, writer *os.File
	head           chan string
}

func newOutputPipe() (*outputPipe, error) {
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	p := &outputPipe{reader, writer, make(chan string, 1)}
	go func() {
		// A read error only truncates the output. The exit status decides the result.
		head, _ := io.ReadAll(io.LimitReader(reader, maxOutputBytes))
		_, _ = io.Copy(io.Discard, reader)
		p.head <- string(head)
	}()
	return p, nil
}

// close waits up to outputGrace for the end of the output, and returns its start.
func (p *outputPipe) close(ctx context.Context) string {
	p.writer.Close()
	defer p.reader.Close()

	grace, cancel := context.WithTimeout(ctx, outputGrace)
	defer cancel()
	select {
	case head := <-p.head:
		return head
	case <-grace.Done():
		p.reader.Close()
		return <-p.head
	}
}
