package procgroup

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"time"
)

// armTimeout limits how long Arm may block on a watchdog process that has stopped reading its pipe.
const armTimeout = 10 * time.Millisecond

// Watchdog is the handle of a watchdog process.
//
// The process reads lines of the form "GROUP NANOSECONDS" from a pipe. It kills the process group
// if that time passes before the next line arrives, or if the pipe is closed, which the kernel does
// when the parent process dies.
type Watchdog struct {
	cmd  *exec.Cmd
	pipe *os.File
}

// StartWatchdog runs the current executable with args, which must make it call [RunWatchdog], and
// waits until it is ready. The caller must call Close.
func StartWatchdog(args ...string) (*Watchdog, error) {
	w, err := startWatchdog(args)
	if err != nil {
		return nil, fmt.Errorf("start the watchdog process: %w", err)
	}
	return w, nil
}

func startWatchdog(args []string) (*Watchdog, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(self, args...)
	if err := detach(cmd); err != nil {
		return nil, err
	}
	r, pipe, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	cmd.Stdin = r
	ready, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, errors.Join(err, pipe.Close())
	}
	w := &Watchdog{cmd: cmd, pipe: pipe}
	if _, err := ready.Read(make([]byte, 1)); err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

// Arm makes the watchdog kill g at deadline, replacing any earlier deadline. The caller must also
// enforce the deadline itself, because the watchdog may have been killed.
func (w *Watchdog) Arm(g *Group, deadline time.Time) {
	// Ignore a failed write: the watchdog is then either dead or keeps the earlier deadline.
	_ = w.pipe.SetWriteDeadline(time.Now().Add(armTimeout))
	fmt.Fprintf(w.pipe, "%d %d\n", g.id, time.Until(deadline))
}

// Close ends the watchdog without killing the group. Further calls do nothing.
func (w *Watchdog) Close() {
	// Ignore the errors: they only report that the watchdog has already exited or was killed.
	_ = w.cmd.Process.Kill()
	_ = w.cmd.Wait()
	_ = w.pipe.Close()
}

// RunWatchdog is the main function of the watchdog process. The process must exit when it returns.
func RunWatchdog() error {
	// Ignore termination signals. A service manager may send SIGTERM to all processes, and the
	// watchdog must still kill a group that survives it.
	signal.Ignore(Signals()...)
	fmt.Fprintln(os.Stdout, "ready")
	return watch(os.Stdin, kill)
}

// watch reads deadlines from the parent process. It calls kill when the latest deadline passes, or
// when the input ends.
func watch(orders io.Reader, kill func(group int)) error {
	lines := bufio.NewScanner(orders)
	for more := lines.Scan(); more; {
		var group int
		var left time.Duration
		// Never accept the process groups 0 and 1, because signals to them would reach unrelated
		// processes.
		if _, err := fmt.Sscan(lines.Text(), &group, &left); err != nil || group <= 1 {
			return fmt.Errorf("lock watchdog: cannot parse the line %q from the parent process", lines.Text())
		}
		timer := time.AfterFunc(left, func() { kill(group) })
		more = lines.Scan()
		timer.Stop()
		if !more {
			kill(group)
		}
	}
	return lines.Err()
}
