//go:build unix

package discovery

import (
	"errors"
	"os/exec"
	"syscall"
)

// setProcessGroup makes cmd the leader of a new process group.
func setProcessGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

// killProcessGroup kills the remaining members of a group whose leader has been waited for.
//
// If this process is PID 1 of a container or a subreaper, it inherits those orphans and must reap
// them. Otherwise Wait4 fails immediately with ECHILD.
func killProcessGroup(leader int) {
	if syscall.Kill(-leader, syscall.SIGKILL) != nil {
		return // the group is empty, or its members belong to another user
	}
	for {
		_, err := syscall.Wait4(-leader, nil, 0, nil)
		if err != nil && !errors.Is(err, syscall.EINTR) {
			return
		}
	}
}
