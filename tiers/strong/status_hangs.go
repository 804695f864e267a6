package strong

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// Hang describes a component of this member that has stopped making progress.
type Hang struct {
	What string        // description of the stall, as a sentence
	For  time.Duration // duration of the stall
	// In is the stuck function as it appears in stack traces. It is empty if the member is waiting
	// for the operating system.
	In string
}

// slowEntry is how long the state machine may go without progress before it is reported as a Hang.
const slowEntry = time.Second

// Hangs returns the member's current stalls. It does not wait for the disk or the state machine,
// so it is safe to call while they are stuck.
func (t *Tier) Hangs() (list []Hang) {
	if entry, since := t.ApplyingAt(); since > slowEntry {
		list = append(list, Hang{
			fmt.Sprintf("the state machine is stuck at log entry %d", entry), since,
			"strong.(*fsm).ApplyBatch",
		})
	}
	if disk, ok := errors.AsType[*DiskError](t.DiskErr()); ok && disk.Hangs > 0 {
		list = append(list, Hang{What: "a write to " + disk.What + " is stalled", For: disk.Hangs})
	}
	return list
}

// ApplyingAt returns the index of the log entry that the state machine is applying, to within a few
// entries, and how long it has been there. The duration is 0 if the state machine is idle.
// ApplyingAt takes no locks.
func (t *Tier) ApplyingAt() (entry uint64, since time.Duration) { return t.fsm.progress.current() }

// DiskSpace returns the free bytes on the disk at the last measurement, and the number that this
// member tries to keep free (see Config.DiskReserve). Both are 0 if the disk has not been measured.
func (t *Tier) DiskSpace() (free, reserve uint64) {
	room := t.space.free.Now()
	return room.Free, room.Reserve
}

// applyProgress tracks the position of the state machine for stall detection.
type applyProgress struct {
	begun time.Time // start time of the member; constant
	entry atomic.Uint64
	since atomic.Int64 // when entry was recorded, in nanoseconds after begun; 0 if idle
}

// progressInterval is the number of entries between two progress updates. Applying an entry takes
// only microseconds, so recording every one would be wasteful.
const progressInterval = 64

func (p *applyProgress) record(entry uint64) {
	p.entry.Store(entry)
	p.since.Store(max(1, int64(time.Since(p.begun))))
}

func (p *applyProgress) done() { p.since.Store(0) }

func (p *applyProgress) current() (entry uint64, since time.Duration) {
	if at := p.since.Load(); at != 0 {
		return p.entry.Load(), time.Since(p.begun) - time.Duration(at)
	}
	return 0, 0
}
