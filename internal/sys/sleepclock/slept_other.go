//go:build !(linux || darwin)

package sleepclock

import "time"

// slept returns 0, because suspended time cannot be measured on this platform.
func slept() time.Duration { return 0 }
