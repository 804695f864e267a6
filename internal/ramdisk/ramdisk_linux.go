// Package ramdisk places tests' temporary files in memory, where fsync is instant regardless of
// disk load. Under fake time, a slow fsync would stall the whole simulation.
package ramdisk

import (
	"os"
	"syscall"
)

const (
	folder = "/dev/shm" // a tmpfs on most Linux systems
	enough = 4 << 30    // required free bytes: several times a package's peak use
	noExec = 0x8        // ST_NOEXEC: programs on the file system cannot be executed
)

// Use points TMPDIR at a memory file system, unless TMPDIR is already set or there is not enough
// space. Call it from TestMain.
func Use() {
	var s syscall.Statfs_t
	if os.Getenv("TMPDIR") != "" || syscall.Statfs(folder, &s) != nil ||
		s.Bavail < enough/uint64(s.Bsize) || s.Flags&noExec != 0 {
		return
	}
	probe, err := os.MkdirTemp(folder, "strata")
	if err != nil {
		return
	}
	if os.Remove(probe) == nil {
		_ = os.Setenv("TMPDIR", folder) // Setenv fails only for invalid names
	}
}
