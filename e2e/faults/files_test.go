//go:build foreign

package faults

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// limitDescriptors lowers the member's descriptor limit to two above its current use. It then
// cannot open more connections, log segments or snapshots.
func limitDescriptors(_ *nemesis, m *member) error {
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", m.Pid()))
	if errors.Is(err, os.ErrNotExist) {
		return nil // another fault has stopped the process
	}
	if err != nil {
		return err
	}
	return setDescriptorLimit(m, uint64(len(open)+2))
}

// restoreDescriptors raises the member's descriptor limit to this process's hard limit.
func restoreDescriptors(_ *nemesis, m *member) error {
	var own unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &own); err != nil {
		return err
	}
	return setDescriptorLimit(m, own.Max)
}

func setDescriptorLimit(m *member, files uint64) error {
	var now unix.Rlimit
	pid := m.Pid()
	err := unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &now)
	if err == nil {
		now.Cur = min(files, now.Max)
		err = unix.Prlimit(pid, unix.RLIMIT_NOFILE, &now, nil)
	}
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	return err
}
