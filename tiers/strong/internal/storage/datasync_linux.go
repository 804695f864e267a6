package storage

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/hashicorp/raft-wal/types"
)

// dataSync returns a function that calls fdatasync on f, or nil if f has no file descriptor.
func dataSync(f types.WritableFile) func() error {
	c, ok := f.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return nil
	}
	return func() error {
		var err error
		if e := raw.Control(func(fd uintptr) {
			for {
				if err = syscall.Fdatasync(int(fd)); !errors.Is(err, syscall.EINTR) {
					return
				}
			}
		}); e != nil {
			return e
		}
		if err != nil {
			return fmt.Errorf("fdatasync: %w", err)
		}
		return nil
	}
}
