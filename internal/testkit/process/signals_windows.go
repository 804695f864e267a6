package process

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/windows"
)

// prepareSignals gives cmd its own console process group, which signal addresses.
func prepareSignals(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = new(syscall.SysProcAttr)
	}
	cmd.SysProcAttr.CreationFlags |= windows.CREATE_NEW_PROCESS_GROUP
}

// signal sends Ctrl-Break in the place of SIGINT and SIGTERM. Go handles it like Ctrl-C.
func (p *Process) signal(sig syscall.Signal) error {
	switch {
	case sig != syscall.SIGINT && sig != syscall.SIGTERM:
		return p.cmd.Process.Signal(sig)
	case !p.Running():
		return os.ErrProcessDone
	}
	return windows.GenerateConsoleCtrlEvent(windows.CTRL_BREAK_EVENT, uint32(p.Pid()))
}

func (*Process) killGroup() {}

// Pause fails, because it needs Unix signals.
func (*Process) Pause(time.Duration) error { return errors.ErrUnsupported }

// Resume fails, because it needs Unix signals.
func (*Process) Resume() error { return errors.ErrUnsupported }
