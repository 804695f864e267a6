package check

import (
	"cmp"
	"slices"
	"time"
)

// MaxSessionTimeout bounds the session timeouts of lock holders.
const MaxSessionTimeout = 10 * time.Second

// checkLock verifies that holds do not overlap and that fencing tokens increase.
func checkLock(holds History, r *rollback) *Violation {
	slices.SortFunc(holds, func(a, b Op) int { return cmp.Compare(a.Call, b.Call) })
	for i, later := range holds {
		for _, earlier := range holds[:i] {
			switch {
			case r.mayRevoke(earlier, later) && earlier.Version != later.Version:
			case earlier.Return > later.Call:
				return violation("two lock holders", earlier, later)
			case earlier.Version >= later.Version:
				return violation("fencing token order", earlier, later)
			}
		}
	}
	return nil
}

// mayRevoke reports whether the restore explains an overlap. A restore expires sessions without
// waiting for their leases, so a holder can remain unaware for one session timeout.
func (r *rollback) mayRevoke(earlier, later Op) bool {
	return r != nil && earlier.Return > later.Call && later.Call > r.restore.Call &&
		min(earlier.Return, later.Return)-MaxSessionTimeout < r.restore.latest()
}
