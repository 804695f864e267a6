//go:build linux || darwin

package sleepclock

import (
	"time"

	"golang.org/x/sys/unix"
)

// tries is how many times the two clocks are compared. They cannot be read atomically, and a
// scheduling pause between the reads would look like sleep, so the smallest difference is used.
const tries = 3

func ahead(all, awake int32) time.Duration {
	least := time.Duration(1<<63 - 1)
	for range tries {
		var a, b unix.Timespec
		if unix.ClockGettime(awake, &b) != nil || unix.ClockGettime(all, &a) != nil {
			return 0
		}
		least = min(least, time.Duration(a.Nano()-b.Nano()))
	}
	return max(0, least).Truncate(time.Millisecond)
}
