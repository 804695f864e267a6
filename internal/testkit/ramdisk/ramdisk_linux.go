// Package ramdisk places tests' temporary files in memory, where fsync is instant regardless of
// disk load. Under fake time, a slow fsync would stall the whole simulation.
package ramdisk

import (
	"cmp"
	"os"
	"syscall"
)

const (
	shmDir       = "/dev/shm" // a tmpfs on most Linux systems
	minFreeBytes = 4 << 30    // required free bytes: several times a package's peak use
	noExec       = 0x8        // ST_NOEXEC: programs on the file system cannot be executed
)

// Use points TMPDIR at a memory file system, unless TMPDIR is already set or there is not enough
// space. Call it from TestMain.
func Use() {
	if dir := Dir(); dir != "" {
		_ = os.Setenv("TMPDIR", dir) // Setenv fails only for invalid names
	}
}

// Dir returns the directory that Use would select, or "" to keep the default.
func Dir() string {
	var s syscall.Statfs_t
	if os.Getenv("TMPDIR") != "" || syscall.Statfs(shmDir, &s) != nil ||
		s.Bavail < minFreeBytes/uint64(cmp.Or(s.Frsize, s.Bsize)) || s.Flags&noExec != 0 {
		return ""
	}
	probe, err := os.MkdirTemp(shmDir, "strata")
	if err != nil || os.Remove(probe) != nil {
		return ""
	}
	return shmDir
}
