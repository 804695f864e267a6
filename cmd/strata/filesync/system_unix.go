//go:build unix

package filesync

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/google/renameio/v2"
	"golang.org/x/sys/unix"
)

// pendingFile is a temporary file in the directory of its destination.
type pendingFile struct{ file *renameio.PendingFile }

// newPendingFile prepares a replacement for file. It is private until write returns.
func newPendingFile(file string, p attributes, write func(io.Writer) error) (*pendingFile, error) {
	f, err := renameio.NewPendingFile(file, renameio.WithTempDir(filepath.Dir(file)),
		renameio.WithStaticPermissions(0o600))
	if err != nil {
		return nil, err
	}
	staged := &pendingFile{f}
	if err = write(f); err == nil && (p.uid >= 0 || p.gid >= 0) {
		if err = f.Chown(p.uid, p.gid); err != nil {
			err = fmt.Errorf("set owner %d:%d: %w", p.uid, p.gid, err)
		}
	}
	if err == nil {
		err = f.Chmod(p.mode)
	}
	if err != nil {
		staged.discard()
		return nil, err
	}
	return staged, nil
}

func (p *pendingFile) name() string { return p.file.Name() }

// install flushes the file and renames it to its destination.
func (p *pendingFile) install() error { return p.file.CloseAtomicallyReplace() }

// discard removes the file unless it was installed.
func (p *pendingFile) discard() { _ = p.file.Cleanup() } // best effort

func attributesOf(info fs.FileInfo) attributes {
	p := attributes{mode: info.Mode().Perm(), uid: -1, gid: -1}
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		p.uid, p.gid = int(s.Uid), int(s.Gid)
	}
	return p
}

// setOwner parses USER or USER:GROUP, by name or number.
func (p *attributes) setOwner(owner string) error {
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
		if p.uid, err = number(name, id, err); err != nil {
			return fmt.Errorf("owner %q: %w", owner, err)
		}
	}
	if group != "" {
		g, err := user.LookupGroup(group)
		id := ""
		if err == nil {
			id = g.Gid
		}
		if p.gid, err = number(group, id, err); err != nil {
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
