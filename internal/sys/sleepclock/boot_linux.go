package sleepclock

import (
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

var bootID = sync.OnceValue(func() string {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(id))
})

// Boot returns an ID for the machine's current boot, and the time since that boot, including sleep.
// Processes on one machine can compare these times regardless of changes to the wall clock. The ID
// is empty if it is unavailable.
func Boot() (id string, since time.Duration) {
	var t unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &t) != nil || bootID() == "" {
		return "", 0
	}
	return bootID(), time.Duration(t.Nano())
}
