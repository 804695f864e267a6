package strong

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// Hang is a part of this member that does not get on.
type Hang struct {
	What string        // a sentence
	For  time.Duration // since it did
	// In is the function that does not return, as stacks name it; empty: it waits for the system.
	In string
}

// slowEntry is how long the state machine may be at a few entries before that is a Hang.
const slowEntry = time.Second

// HangsOf tells what does not get on now. It waits for nothing that may hang.
func HangsOf(t *Tier) (list []Hang) {
	if entry, since := ApplyingAt(t); since > slowEntry {
		list = append(list, Hang{
			fmt.Sprintf("the state machine does not get beyond entry %d of the log", entry), since,
			"strong.(*fsm).ApplyBatch",
		})
	}
	var disk *DiskError
	if errors.As(t.DiskErr(), &disk) && disk.Hangs > 0 {
		list = append(list, Hang{What: "a write to " + disk.What + " hangs", For: disk.Hangs})
	}
	return list
}

// ApplyingAt tells which entry the state machine is at, or is a few entries behind, and since when;
// since is 0 while it has nothing to do. It takes no lock.
func ApplyingAt(t *Tier) (entry uint64, since time.Duration) { return t.fsm.progress.current() }

// DiskRoom is how many bytes were free on the disk when that was last looked at; 0: it is not
// known.
func DiskRoom(t *Tier) uint64 { return t.space.free.Now().Free }

// DiskReserve returns the free space in bytes below which the member is short of space, or 0 if the
// disk has not been measured.
func DiskReserve(t *Tier) uint64 { return t.space.free.Now().Reserve }

// progress is how far the state machine is with what it applies.
type applyProgress struct {
	begun time.Time // constant; when the member started
	entry atomic.Uint64
	since atomic.Int64 // nanoseconds after begun; 0: it has nothing to do
}

// noteEvery is after how many entries progress is noted again: one takes some microseconds.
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
