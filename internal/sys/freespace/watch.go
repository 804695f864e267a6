// Package freespace monitors a disk's free space against a reserve. On a full disk, writes fail
// unpredictably. Keeping a reserve leaves space for deletes, compaction and the next startup.
package freespace

import (
	"fmt"
	"sync"
	"syscall"

	"github.com/strata-coord/strata/internal/sys/errno"
)

// IsFull reports whether err was caused by a lack of free bytes or inodes, or by a disk quota.
func IsFull(err error) bool {
	return errno.Is(err, syscall.ENOSPC, syscall.EDQUOT)
}

// Room is a measurement of a disk's free space.
type Room struct {
	Free    uint64 // free bytes
	Reserve uint64 // bytes to keep free; 0 if Free has not been measured
	// NoInodes is set if Free is 0 because the disk has no free inodes.
	NoInodes bool
}

// Short reports whether the disk has less free space than it should keep in reserve.
func (r Room) Short() bool { return r.Free < r.Reserve }

// Starved reports whether the disk is critically full: its free space is less than a quarter of the
// reserve that it should keep.
func (r Room) Starved() bool { return r.Free < r.Reserve/4 }

// Fits reports whether writing n more bytes would leave at least a quarter of the reserve free.
func (r Room) Fits(n uint64) bool { return r.Reserve == 0 || r.Free >= n+r.Reserve/4 }

// Less returns the free space that would remain after writing n more bytes.
func (r Room) Less(n uint64) Room {
	r.Free -= min(n, r.Free)
	return r
}

func (r Room) String() string {
	if r.NoInodes {
		return "no free inodes"
	}
	return fmt.Sprintf("%d MiB free, with a reserve of %d MiB", r.Free>>20, r.Reserve>>20)
}

const (
	// maxReserve and minReserve bound the default reserve, which is a twentieth of the disk. The
	// minimum is twice the space that the Raft log allocates at a time.
	maxReserve = 64 << 20
	minReserve = 40 << 20
)

// reserveOf returns the default reserve for a disk of the given size. It never exceeds a quarter of
// the disk.
func reserveOf(total uint64) uint64 { return min(maxReserve, max(minReserve, total/20), total/4) }

// Watch holds the latest measurement of one disk's free space. It is safe for concurrent use.
type Watch struct {
	// Space measures the disk. If it fails, the previous measurement is kept.
	Space func() (free, total uint64, err error)
	// Dir is a directory on the disk. If it is set, a measurement reports a lack of inodes as such.
	Dir string
	// Reserve is the number of bytes to keep free. If it is 0, it is derived from the size of the
	// disk.
	Reserve uint64
	// Holds, if not nil, returns the approximate size of the live data, which must be rewritten to
	// reclaim the space of deleted data. An eighth of that size is added to the reserve. The
	// rewrite then fits once deletes have shrunk the data to an eighth.
	Holds func() uint64

	mu  sync.Mutex
	now Room // guarded by mu
}

// Measure updates the measurement. For hysteresis, a disk that is short of space stays so until its
// free space exceeds the reserve by a quarter.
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
	noInodes := free == 0 && w.Dir != "" && outOfInodes(w.Dir)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.now.Short() {
		reserve += reserve / 4
	}
	w.now = Room{Free: free, Reserve: reserve, NoInodes: noInodes}
	return nil
}

// Now returns the latest measurement, or the zero Room before the first.
func (w *Watch) Now() Room {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.now
}
