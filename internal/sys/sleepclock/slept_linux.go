package sleepclock

import (
	"time"

	"golang.org/x/sys/unix"
)

// slept returns the total suspended time: the difference between a clock that includes suspend and
// one that does not.
func slept() time.Duration { return ahead(unix.CLOCK_BOOTTIME, unix.CLOCK_MONOTONIC) }
