// Package freespace watches how much room a disk has, and keeps a part of it back. A full disk
// would end all writes in ways that nobody chooses; with a part kept back, what makes room again,
// and the next start, still find some.
package freespace

import (
	"fmt"
	"sync"
)

// Room is what a disk has.
type Room struct {
	Free    uint64 // bytes
	Reserve uint64 // bytes that are kept back; 0: Free is not known
}

// Short tells that there is no more than what is kept back.
func (r Room) Short() bool { return r.Free < r.Reserve }

// Starved tells that even of what is kept back most is gone.
func (r Room) Starved() bool { return r.Free < r.Reserve/4 }

// Fits tells whether n more bytes would leave some of what is kept back.
func (r Room) Fits(n uint64) bool { return r.Reserve == 0 || r.Free >= n+r.Reserve/4 }

// Less is the room when n more bytes are written.
func (r Room) Less(n uint64) Room {
	r.Free -= min(n, r.Free)
	return r
}

func (r Room) String() string {
	return fmt.Sprintf("%d MiB free, with a reserve of %d MiB", r.Free>>20, r.Reserve>>20)
}

const (
	// most and least are kept back where nobody has chosen: a twentieth of a disk, but not less
	// than what the log takes at a time, and as much again.
	most  = 64 << 20
	least = 40 << 20
)

// reserveOf is what is kept back of a disk of that size.
func reserveOf(total uint64) uint64 { return min(most, max(least, total/20), total/4) }

// Watch is the room of one disk, as it was measured last. Its methods may be called concurrently.
type Watch struct {
	// Space measures. With an error, the room is what it was.
	Space func() (free, total uint64, err error)
	// Reserve is what is kept back, in bytes; 0: by the size of the disk.
	Reserve uint64
	// Holds, if set, is about how many bytes would be written once more to give back the room of
	// what is deleted. An eighth of that is kept back too, so that it can be written when so much
	// is left.
	Holds func() uint64

	mu  sync.Mutex
	now Room // guarded by mu
}

// Measure asks for the room. A disk that was short must have a quarter more than what is kept back
// to be short no more.
func (w *Watch) Measure() error {
	free, total, err := w.Space()
	if err != nil {
		return err
	}
	reserve := w.Reserve
	if reserve == 0 {
		reserve = reserveOf(total)
	}
	if w.Holds != nil {
		reserve = max(reserve, min(reserve+w.Holds()/8, total/4))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.now.Short() {
		reserve += reserve / 4
	}
	w.now = Room{Free: free, Reserve: reserve}
	return nil
}

// Now is the room at the last measurement; before the first, it is not known.
func (w *Watch) Now() Room {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.now
}
