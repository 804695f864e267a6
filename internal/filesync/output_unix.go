//go:build unix

package filesync

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// outputLinger is how long output is still forwarded after a hook has exited, so that the log
	// shows why a service in the background failed to start.
	outputLinger = time.Second
	// outputPollInterval is how often a silent pipe's reader checks whether the hook has exited.
	outputPollInterval = 100 * time.Millisecond
)

// runWithOutput runs c, and forwards its standard output and standard error to output.
func runWithOutput(c *exec.Cmd, output io.Writer) error {
	if file, ok := output.(*os.File); ok {
		c.Stdout, c.Stderr = file, file
		return c.Run()
	}
	p, err := openOutputPipe()
	if err != nil {
		return fmt.Errorf("create a pipe for the command's output: %w", err)
	}
	c.Stdout, c.Stderr = p.w, p.w
	err = c.Start()
	p.w.Close()
	if err != nil {
		p.close(true)
		return err
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		err = c.Wait()
	}()
	p.close(p.forward(output, exited))
	<-exited
	return err
}

// outputPipe carries the output of one hook.
//
// A service that the hook starts in the background inherits the pipe, and would die of SIGPIPE if
// the pipe lost its last reader. The service can outlive this process, so a goroutine cannot be
// that reader. Instead, a standby shell holds the read end from the start, and waits for a line on
// its standard input:
//
//   - If all writers have closed the pipe, this process sends the line, and the shell exits.
//   - Otherwise this process closes that input, as the kernel does after a crash. The shell then
//     leaves a cat behind, which discards the output until the last writer exits.
type outputPipe struct {
	r, w    *os.File
	standby *exec.Cmd
	control io.WriteCloser // the standard input of standby
}

func openOutputPipe() (_ *outputPipe, err error) {
	p := &outputPipe{standby: exec.Command("sh", "-c", "read -r line || { cat <&3 >/dev/null & }")}
	if p.r, p.w, err = os.Pipe(); err != nil {
		return nil, err
	}
	// Passing r to a child puts it in blocking mode, which cat needs.
	p.standby.ExtraFiles = []*os.File{p.r}
	p.standby.Dir = "/"
	p.standby.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // out of reach of a terminal's signals
	if p.control, err = p.standby.StdinPipe(); err == nil {
		err = p.standby.Start()
	}
	if err != nil {
		return nil, errors.Join(err, p.r.Close(), p.w.Close())
	}
	return p, nil
}

// forward copies the pipe to output, and reports whether all writers have closed it. Once exited is
// closed, it continues for at most outputLinger, and copies at most the pipe's capacity. That
// includes all that the hook itself wrote, but keeps a busy service from flooding the log.
func (p *outputPipe) forward(output io.Writer, exited <-chan struct{}) (eof bool) {
	buf := make([]byte, max(64<<10, 16*os.Getpagesize())) // the capacity of a pipe
	for running := true; running; {
		select {
		case <-exited:
			running = false
		default:
			if _, err := p.copyChunk(output, buf); err != nil {
				return errors.Is(err, io.EOF)
			}
		}
	}
	for end := time.Now().Add(outputLinger); ; {
		n, err := p.copyChunk(output, buf)
		buf = buf[n:]
		if err != nil || len(buf) == 0 || time.Now().After(end) {
			return errors.Is(err, io.EOF)
		}
	}
}

// copyChunk copies the output that is available within outputPollInterval. It uses poll, because a
// descriptor in blocking mode does not support deadlines.
func (p *outputPipe) copyChunk(output io.Writer, buf []byte) (int, error) {
	fds := []unix.PollFd{{Fd: int32(p.r.Fd()), Events: unix.POLLIN}}
	ready, err := unix.Poll(fds, int(outputPollInterval.Milliseconds()))
	if errors.Is(err, unix.EINTR) {
		return 0, nil
	} else if err != nil || ready == 0 {
		return 0, err
	}
	n, err := p.r.Read(buf)
	_, _ = output.Write(buf[:n]) // a broken log must not block updates
	return n, err
}

// close releases the pipe. Unless eof is set, it leaves a process that discards further output.
func (p *outputPipe) close(eof bool) {
	// Ignore the errors: they only report that the standby shell was killed.
	if eof {
		_, _ = io.WriteString(p.control, "\n")
	}
	p.control.Close()
	_ = p.standby.Wait()
	p.r.Close()
}
