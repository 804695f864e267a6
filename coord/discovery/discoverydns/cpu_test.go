//go:build unix

package discoverydns_test

import (
	"syscall"
	"testing"
	"time"
)

// processCPUTime returns the user and system CPU time that this process has used.
func processCPUTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
