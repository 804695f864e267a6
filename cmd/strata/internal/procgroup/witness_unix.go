//go:build unix

package procgroup

import (
	"io"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// witnessScript waits for the end of its input, and survives the other signals that a terminal
	// or Forward sends.
	witnessScript = "trap '' HUP QUIT TERM USR1 USR2 TSTP TTIN TTOU; read line"
	// witnessTimeout limits the wait for a witness that has been stopped again.
	witnessTimeout = 2 * time.Second
)

// witness is an idle process in a command's group that dies of SIGINT.
//
// A command's exit status does not show who has sent a signal. However, a terminal signals the
// whole group, whereas "kill -INT PID" misses the witness. The kernel signals all members of a
// group before it reports the exit of one, so the witness has the signal by the time of close.
//
// The witness is a shell, because a shell starts quickly and has one thread. A Go program could
// exit normally while another thread is still handling the signal. The witness reads a pipe, so it
// also exits if this process is killed.
//
// The command must lead its group, so the witness can only join it afterwards. A Ctrl-C in that
// instant is not detected.
type witness struct {
	cmd   *exec.Cmd
	input io.Closer
}

// startWitness starts a witness in a process group. It returns nil if that fails, as on a system
// without a shell. The command runs regardless, and Ctrl-C then only affects the exit code.
func startWitness(group int) *witness {
	cmd := exec.Command("/bin/sh", "-c", witnessScript)
	cmd.Env = []string{} // variables such as TMOUT would affect the shell
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: group}
	input, err := cmd.StdinPipe()
	if err != nil || cmd.Start() != nil {
		return nil
	}
	return &witness{cmd: cmd, input: input}
}

// close ends the witness, and reports whether it has received SIGINT. A nil witness has not.
func (w *witness) close() (interrupted bool) {
	if w == nil {
		return false
	}
	// Ignore the errors: they only report that the witness has exited, or how.
	_ = w.input.Close()
	_ = w.cmd.Process.Signal(unix.SIGCONT)
	defer time.AfterFunc(witnessTimeout, func() { _ = w.cmd.Process.Kill() }).Stop()
	_ = w.cmd.Wait()
	if w.cmd.ProcessState == nil {
		return false
	}
	status, _ := w.cmd.ProcessState.Sys().(syscall.WaitStatus)
	return status.Signaled() && status.Signal() == unix.SIGINT
}
