package gcpacer

import (
	"os"
	"runtime/debug"
)

// Limit makes the garbage collector keep the process within limit bytes, until restore is called.
// It does nothing if limit is 0 or GOMEMLIMIT is set.
func Limit(limit int64) (restore func()) {
	if limit == 0 || os.Getenv("GOMEMLIMIT") != "" {
		return func() {}
	}
	// A cgroup also counts the executable, socket buffers and dirty pages, which Go does not.
	previous := debug.SetMemoryLimit(max(limit/2, limit-limit/10-8<<20))
	return func() { debug.SetMemoryLimit(previous) }
}
