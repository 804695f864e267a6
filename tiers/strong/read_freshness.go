package strong

import (
	"sync/atomic"
	"time"
)

// freshness tracks an upper bound on the staleness of this member's tree. It is safe for concurrent
// use.
type freshness struct {
	// at is the start time of the latest ReadIndex round whose index this member has applied, or
	// nil if there is none.
	at        atomic.Pointer[time.Time]
	onAdvance func() // called whenever the tree is confirmed to be more up to date
	onFirst   func() // called when the tree is first confirmed to be up to date; may be nil
}

// caughtUp records that this member has applied every write that was committed before the given
// time, the start of a ReadIndex round.
func (f *freshness) caughtUp(begun time.Time) {
	for {
		old := f.at.Load()
		if old != nil && !begun.After(*old) {
			return
		}
		at := begun // copy here so that the early return does not allocate
		if f.at.CompareAndSwap(old, &at) {
			f.onAdvance()
			if old == nil && f.onFirst != nil {
				f.onFirst()
			}
			return
		}
	}
}

// addSleep increases the staleness by the time for which the machine was suspended, which Go's
// monotonic clock does not count.
func (f *freshness) addSleep(by time.Duration) {
	for old := f.at.Load(); old != nil; old = f.at.Load() {
		at := old.Add(-by)
		if f.at.CompareAndSwap(old, &at) {
			return
		}
	}
}

// age returns the upper bound on the tree's staleness. known is false until the member has caught
// up with the leader once.
func (f *freshness) age() (age time.Duration, known bool) {
	at := f.at.Load()
	if at == nil {
		return 0, false
	}
	return time.Since(*at), true
}
