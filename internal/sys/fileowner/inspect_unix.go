//go:build unix

package fileowner

import (
	"io/fs"
	"syscall"
)

// inspect returns the owner and the version of a file, and whether it has several hard links.
func inspect(info fs.FileInfo) (_ owner, _ version, linked bool) {
	s, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return owner{}, version{}, false
	}
	v := version{widen(s.Dev), widen(s.Ino), info.ModTime().UnixNano()}
	return owner{int(s.Uid), int(s.Gid)}, v, !info.IsDir() && s.Nlink > 1
}

// widen converts a field of syscall.Stat_t, whose type depends on the platform.
func widen[T int32 | int64 | uint32 | uint64](n T) uint64 { return uint64(n) }
