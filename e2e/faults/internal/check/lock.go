package check

import (
	"cmp"
	"slices"
	"time"
)

// MaxSessionTimeout bounds the session timeouts of lock holders.
const MaxSessionTimeout = 10 * time.Second

// checkLock verifies that holds do not overlap and that fencing tokens increase.
func checkLock(holds History) *Violation {
	slices.SortFunc(holds, func(a, b Op) int { return cmp.Compare(a.Call, b.Call) })
	for i, later := range holds {
		for _, earlier := range holds[:i] {
			switch {
			case earlier.Return > later.Call:
				return violation("two lock holders", earlier, later)
			case earlier.Version >= later.Version:
				return violation("fencing token order", earlier, later)
			}
		}
	}
	return nil
}
