package strong

import (
	"sync/atomic"
	"time"
)

// freshness tracks how old this member's state may be. Its methods may be called concurrently.
type freshness struct {
	// When the last read round began whose index is applied here; nil: none.
	at        atomic.Pointer[time.Time]
	onAdvance func() // is called when at has moved on by a read round
}

// caughtUp notes that this member has applied the index of a read round that began then.
func (f *freshness) caughtUp(begun time.Time) {
	for {
		old := f.at.Load()
		if old != nil && !begun.After(*old) {
			return
		}
		at := begun // only what is kept is on the heap
		if f.at.CompareAndSwap(old, &at) {
			f.onAdvance()
			return
		}
	}
}

// older makes the state older by what the machine has slept, which Go's clock does not count.
func (f *freshness) addSleep(by time.Duration) {
	for old := f.at.Load(); old != nil; old = f.at.Load() {
		at := old.Add(-by)
		if f.at.CompareAndSwap(old, &at) {
			return
		}
	}
}

// age returns how old the state may be. known is false until the member has caught up once.
func (f *freshness) age() (age time.Duration, known bool) {
	at := f.at.Load()
	if at == nil {
		return 0, false
	}
	return time.Since(*at), true
}
