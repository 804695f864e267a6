package tree

import (
	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/strata-coord/strata/tiers"
)

// endedSet permanently records the ID of every replicated session that has ended. It is a
// compressed bitmap, and one incarnation of a member issues consecutive IDs, so most IDs take a bit
// or less.
type endedSet struct {
	ids  *roaring64.Bitmap
	size uint64 // number of IDs, which the bitmap cannot count in constant time
}

func newEndedSet() *endedSet {
	ids := roaring64.New()
	ids.SetCopyOnWrite(true)
	return &endedSet{ids: ids}
}

func (e *endedSet) has(id tiers.SessionID) bool { return e.ids.Contains(uint64(id)) }

func (e *endedSet) add(id tiers.SessionID) {
	if e.ids.CheckedAdd(uint64(id)) {
		e.size++
	}
}

func (e *endedSet) remove(id tiers.SessionID) {
	if e.ids.CheckedRemove(uint64(id)) {
		e.size--
	}
}

// recount must be called after addRun, and after any direct change of e.ids.
func (e *endedSet) recount() { e.size = e.ids.GetCardinality() }

// clone returns a copy-on-write copy of the set for use by one reader.
func (e *endedSet) clone() *endedSet { return &endedSet{e.ids.Clone(), e.size} }

// maxRun limits how many consecutive session IDs one snapshot record can cover, so that the memory
// that a restore allocates is proportional to its input.
const maxRun = 1 << 16

// runs calls f for each run of n consecutive IDs, in ascending order, until f returns false.
func (e *endedSet) runs(f func(first uint64, n uint64) bool) {
	var first, n uint64
	for it := e.ids.Iterator(); it.HasNext(); {
		id := it.Next()
		if n > 0 && n < maxRun && id == first+n {
			n++
			continue
		}
		if n > 0 && !f(first, n) {
			return
		}
		first, n = id, 1
	}
	if n > 0 {
		f(first, n)
	}
}

// addRun adds n consecutive session IDs from a snapshot. It returns false if the range is one that
// a valid snapshot cannot contain.
func (e *endedSet) addRun(first, n uint64) bool {
	if n == 0 || n > maxRun || first+(n-1) < first {
		return false
	}
	// Add the last ID separately, because a half-open range cannot include the maximum value.
	e.ids.AddRange(first, first+(n-1))
	e.ids.Add(first + (n - 1))
	return true
}
