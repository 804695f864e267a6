//go:build !linux

package sleepclock

import "time"

// Boot returns an empty ID, because boot IDs are not supported on this platform.
func Boot() (id string, since time.Duration) { return "", 0 }
