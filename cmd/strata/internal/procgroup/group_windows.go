package procgroup

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/windows"
)

// interruptedStatus is the status that a Unix shell reports after Ctrl-C.
const interruptedStatus = 128 + int(syscall.SIGINT)

// Signals returns the signals that the caller must catch and pass to [Group.Forward]. Go reports
// Ctrl-C and Ctrl-Break as SIGINT, and the closing of the console as SIGTERM.
func Signals() []os.Signal { return []os.Signal{syscall.SIGINT, syscall.SIGTERM} }

// ExitStatus returns the status that a Unix shell reports for a process that sig has terminated. It
// returns 0 if sig is not a request to terminate.
func ExitStatus(sig os.Signal) int {
	switch s, _ := sig.(syscall.Signal); s {
	case syscall.SIGINT, syscall.SIGTERM:
		return 128 + int(s)
	}
	return 0
}

// Group is a running command and its descendants, which share a job object.
type Group struct {
	id     int // names the job, so that the watchdog can open it
	job    job
	pid    uint32
	exited chan struct{}
	status int // set before exited is closed

	interrupts atomic.Int32 // how often Forward has received SIGINT
}

// Start starts cmd in a new job, with this process's standard streams. The caller must call Close.
func Start(cmd *exec.Cmd) (*Group, error) {
	g := &Group{id: 2 + rand.IntN(1<<30), exited: make(chan struct{})} // the watchdog rejects 0 and 1
	var err error
	if g.job, err = openJob(g.id); err != nil {
		return nil, fmt.Errorf("create a job object: %w", err)
	}

	// The command must not start a child before it is in the job. Only its own console process group
	// can receive an event that this process does not receive too.
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		CreationFlags: windows.CREATE_SUSPENDED | windows.CREATE_NEW_PROCESS_GROUP,
	}
	if err := cmd.Start(); err != nil {
		g.job.close()
		return nil, err
	}
	g.pid = uint32(cmd.Process.Pid)
	go func() {
		defer close(g.exited)
		_ = cmd.Wait() // ProcessState has the result
		g.status = cmd.ProcessState.ExitCode()
		if windows.NTStatus(g.status) == windows.STATUS_CONTROL_C_EXIT {
			g.status = interruptedStatus
		}
	}()

	if err = g.job.add(g.pid); err == nil {
		err = resume(g.pid)
	}
	if err != nil {
		err = errors.Join(err, cmd.Process.Kill())
		g.Close()
		return nil, fmt.Errorf("start %s in a job object: %w", cmd.Path, err)
	}
	return g, nil
}

// Exited returns a channel that is closed when the command has exited. Other processes may remain
// in the group.
func (g *Group) Exited() <-chan struct{} { return g.exited }

// Interrupted waits for the command to exit, and reports whether a console event has terminated it.
func (g *Group) Interrupted() bool {
	<-g.exited
	return g.status == interruptedStatus
}

// Empty reports whether the command and all other processes in the group have exited.
func (g *Group) Empty() bool { return g.hasExited() && g.job.empty() }

func (g *Group) hasExited() bool {
	select {
	case <-g.exited:
		return true
	default:
		return false
	}
}

// Forward sends Ctrl-Break to the group, which is the only event that Windows can send to one. It
// does nothing after the command's exit, because the event is addressed by the command's ID.
//
// Some programs, such as the JVM, keep running after Ctrl-Break. A second SIGINT therefore kills
// the group.
func (g *Group) Forward(sig os.Signal) {
	if sig == syscall.SIGINT && g.interrupts.Add(1) > 1 {
		g.job.kill()
	} else if !g.hasExited() {
		// This fails without a console. Close then kills the group.
		_ = windows.GenerateConsoleCtrlEvent(windows.CTRL_BREAK_EVENT, g.pid)
	}
}

// Close kills the remaining processes of the group, and returns the command's exit status.
func (g *Group) Close() int {
	g.job.kill()
	<-g.exited
	g.job.close()
	return g.status
}

// CtrlC returns no event to pass on, because a console sends Ctrl-C to a calling script itself.
func (*Group) CtrlC() CtrlC { return noCtrlC }

// ReceivedCtrlC is like [Group.CtrlC].
func ReceivedCtrlC() CtrlC { return noCtrlC }

// PassOn does nothing.
func (CtrlC) PassOn() {}

func kill(group int) {
	if j, err := openJob(group); err == nil {
		j.kill()
		j.close()
	}
}

// detach makes cmd start without a console, where Ctrl-C and Ctrl-Break cannot reach it.
func detach(cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.DETACHED_PROCESS}
	return nil
}
