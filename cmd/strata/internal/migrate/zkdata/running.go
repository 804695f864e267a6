package zkdata

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// ErrRunning indicates that a server is using the files.
var ErrRunning = errors.New("ZooKeeper appears to be running")

// Listing is the state of a server's snapshots and logs at one time.
type Listing struct {
	dirs  Dirs
	files []fs.FileInfo
}

// List records the current state of the files. It omits unreadable ones, which Load reports.
func (d Dirs) List() Listing {
	snapshots, _ := list(d.Snapshots, "snapshot.")
	logs, _ := list(d.Logs, "log.")
	l := Listing{dirs: d}
	for _, f := range append(snapshots, logs...) {
		if info, err := os.Stat(f.path); err == nil {
			l.files = append(l.files, info)
		}
	}
	return l
}

// CheckIdle returns ErrRunning if the files have changed since they were listed, or if a process
// has a log open. It sees only the processes that Linux's /proc lets this user inspect.
func (l Listing) CheckIdle() error {
	if !slices.EqualFunc(l.files, l.dirs.List().files, func(a, b fs.FileInfo) bool {
		return a.Name() == b.Name() && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
	}) {
		return fmt.Errorf("%w: its files changed while they were being read", ErrRunning)
	}
	descriptors, _ := filepath.Glob("/proc/[0-9]*/fd/*") // only a malformed pattern is an error
	for _, fd := range descriptors {
		// The path differs inside a container, so only the file's identity is conclusive.
		target, err := os.Readlink(fd)
		if err != nil || !strings.HasPrefix(filepath.Base(target), "log.") {
			continue
		}
		open, err := os.Stat(fd)
		same := func(f fs.FileInfo) bool { return os.SameFile(f, open) }
		if err == nil && slices.ContainsFunc(l.files, same) {
			return fmt.Errorf("%w: process %s has %s open", ErrRunning, strings.Split(fd, "/")[2],
				filepath.Join(l.dirs.Logs, filepath.Base(target)))
		}
	}
	return nil
}
