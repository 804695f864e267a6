//go:build !unix && !windows

package procgroup

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
)

// This file lets the strata command build on systems without process groups. StartWatchdog and
// Start fail there, so the methods of Group are never called.

var errUnsupported = fmt.Errorf("%w: %s has no Unix process groups", errors.ErrUnsupported,
	runtime.GOOS)

type Group struct{ id int }

func Signals() []os.Signal             { return []os.Signal{os.Interrupt} }
func ExitStatus(os.Signal) int         { return 1 }
func Start(*exec.Cmd) (*Group, error)  { return nil, errUnsupported }
func (*Group) Exited() <-chan struct{} { return nil }
func (*Group) Interrupted() bool       { return false }
func (*Group) Empty() bool             { return true }
func (*Group) Forward(os.Signal)       {}
func (*Group) Close() int              { return 1 }
func (*Group) CtrlC() CtrlC            { return noCtrlC }
func ReceivedCtrlC() CtrlC             { return noCtrlC }
func (CtrlC) PassOn()                  {}
func kill(int)                         {}
func detach(*exec.Cmd) error           { return errUnsupported }
