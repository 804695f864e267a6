//go:build unix

package filesync

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

func ownershipOf(info fs.FileInfo) ownership {
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return ownership{int(s.Uid), int(s.Gid)}
	}
	return ownership{-1, -1}
}

// isChownRefused reports whether chown failed because this process cannot assign the ID. EINVAL
// indicates an ID that is not mapped in the process's user namespace.
func isChownRefused(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EINVAL) ||
		errors.Is(err, errors.ErrUnsupported)
}

// parse sets the IDs from USER or USER:GROUP, by name or number.
func (o *ownership) parse(owner string) error {
	if owner == "" {
		return nil
	}
	name, group, grouped := strings.Cut(owner, ":")
	number := func(text, otherwise string, err error) (int, error) {
		if n, e := strconv.Atoi(text); e == nil {
			return n, nil
		}
		if err != nil {
			return 0, err
		}
		return strconv.Atoi(otherwise)
	}
	if name != "" {
		u, err := user.Lookup(name)
		id := ""
		if err == nil {
			id = u.Uid
			if !grouped {
				group = u.Gid
			}
		}
		if o.uid, err = number(name, id, err); err != nil {
			return fmt.Errorf("owner %q: %w", owner, err)
		}
	}
	if group != "" {
		g, err := user.LookupGroup(group)
		id := ""
		if err == nil {
			id = g.Gid
		}
		if o.gid, err = number(group, id, err); err != nil {
			return fmt.Errorf("owner %q: %w", owner, err)
		}
	}
	return nil
}

// parseSignal accepts names such as HUP and SIGHUP.
func parseSignal(name string) (os.Signal, error) {
	full := "SIG" + strings.TrimPrefix(strings.ToUpper(name), "SIG")
	if s := unix.SignalNum(full); s != 0 {
		return s, nil
	}
	return nil, fmt.Errorf("unknown signal %q: want one like HUP or USR1", name)
}

// processAlive reports whether a process is running. A zombie accepts signals, so it is only
// recognized on systems with a Linux-style /proc.
func processAlive(pid int) bool {
	if data, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)); err == nil &&
		strings.Contains(string(data), "\nState:\tZ") {
		return false
	}
	return !errors.Is(syscall.Kill(pid, 0), syscall.ESRCH)
}

// killGroupOnCancel makes a timeout kill the command's children too.
func killGroupOnCancel(c *exec.Cmd) {
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) }
}

// isMountPointError reports whether a rename failed because its destination is a mount point.
func isMountPointError(err error) bool { return errors.Is(err, syscall.EBUSY) }

// openEntry opens a file for reading, without following a symbolic link or waiting for a FIFO.
func openEntry(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
}

// tryLock creates and locks the file at path, or returns errLocked. It does not follow a symbolic
// link. The holder must remove the file before closing it.
func tryLock(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW, 0o600)
	if errors.Is(err, fs.ErrPermission) && fileExists(path) { // it belongs to another user
		return nil, errLocked
	} else if err != nil {
		return nil, err
	}
	switch err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); {
	case errors.Is(err, unix.EWOULDBLOCK):
		err = errLocked
	case err != nil: // the file system has no locks
		err = errors.Join(err, os.Remove(path))
	case !isFileAt(f, path): // the previous holder has removed it in the meantime
		err = errLocked
	default:
		return f, nil
	}
	return nil, errors.Join(err, f.Close())
}

func isFileAt(f *os.File, path string) bool {
	opened, err := f.Stat()
	if err != nil {
		return false
	}
	current, err := os.Lstat(path)
	return err == nil && os.SameFile(opened, current)
}
