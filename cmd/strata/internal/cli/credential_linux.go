package cli

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

const hasMemoryFiles = true

// memoryFile returns a private file in memory. It can be opened by its name while it stays open.
func memoryFile(content []byte) (*os.File, error) {
	fd, err := unix.MemfdCreate("credential", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), fmt.Sprintf("/proc/self/fd/%d", fd))
	_, err = f.Write(content)
	if err = errors.Join(err, f.Chmod(0o600)); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
