//go:build foreign

package faults

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// mount mounts a tmpfs of the given size in MiB.
func mount(t *testing.T, mib int) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%dm", mib)); err != nil {
		t.Fatalf("mount a file system of %d MiB: %v", mib, err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// ballast is a file that fills its file system.
type ballast struct {
	dir  string
	left int // bytes to leave free
}

func (b *ballast) path() string { return filepath.Join(b.dir, "ballast") }

// fill grows the file until only b.left bytes are free.
func (b *ballast) fill() error {
	f, err := os.OpenFile(b.path(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	for size := 1 << 20; size > 0; {
		var s unix.Statfs_t
		if err := unix.Statfs(b.dir, &s); err != nil {
			return err
		}
		if free := int(s.Bavail)*int(s.Frsize) - b.left; b.left > 0 && free < size {
			size = max(free, 0)
		}
		_, err := f.Write(make([]byte, size))
		switch {
		case errors.Is(err, unix.ENOSPC):
			size /= 2
		case err != nil:
			return err
		}
	}
	return nil
}

// drop deletes the file to free the space.
func (b *ballast) drop() error { return os.Remove(b.path()) }

// newDisks mounts one file system for each of size members.
func newDisks(t *testing.T, size, mib int) (disks []*ballast) {
	t.Helper()
	for range size {
		disks = append(disks, &ballast{dir: mount(t, mib)})
	}
	return disks
}
