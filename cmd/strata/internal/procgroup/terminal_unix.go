//go:build unix

package procgroup

import "golang.org/x/sys/unix"

// terminal is a file descriptor. Its methods do nothing unless it refers to the controlling
// terminal.
type terminal int

// openTerminal opens the controlling terminal, if there is one.
func openTerminal() terminal {
	fd, err := unix.Open("/dev/tty", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1
	}
	return terminal(fd)
}

// foreground returns the terminal's foreground process group, or -1 if there is none.
func (t terminal) foreground() int {
	group, err := unix.IoctlGetInt(int(t), unix.TIOCGPGRP)
	if err != nil {
		return -1
	}
	return group
}

// setForeground gives the terminal to a process group. That fails only if the terminal or the group
// no longer exists.
func (t terminal) setForeground(group int) {
	_ = unix.IoctlSetPointerInt(int(t), unix.TIOCSPGRP, group)
}

func (t terminal) close() { _ = unix.Close(int(t)) }

// ownGroup returns the ID of this process's group.
func ownGroup() int {
	group, _ := unix.Getpgid(0) // it cannot fail for the calling process
	return group
}
