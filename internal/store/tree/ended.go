package tree

import (
	"maps"
	"math/bits"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// endedSet permanently records the ID of every replicated session that has ended. One incarnation
// of a member issues consecutive IDs, so the set groups them into pages, each of which takes four
// bytes per run of IDs, and at most one bit per possible ID.
type endedSet struct {
	pages map[uint64]idPage // by ID / pageIDs
	size  uint64            // number of IDs, which the pages cannot count in constant time
}

func newEndedSet() *endedSet { return &endedSet{pages: map[uint64]idPage{}} }

func (e *endedSet) has(id tiers.SessionID) bool {
	return e.pages[uint64(id)/pageIDs].has(int(uint64(id) % pageIDs))
}

func (e *endedSet) add(id tiers.SessionID) {
	if !e.has(id) {
		e.set(uint64(id), 1, true)
		e.size++
	}
}

func (e *endedSet) remove(id tiers.SessionID) {
	if e.has(id) {
		e.set(uint64(id), 1, false)
		e.size--
	}
}

// addAll adds every ID of other.
func (e *endedSet) addAll(other *endedSet) {
	other.runs(e.addRun)
	e.recount()
}

// set adds or removes n consecutive IDs. It does not update size.
func (e *endedSet) set(first, n uint64, present bool) {
	for n > 0 {
		from := first % pageIDs
		count := min(n, pageIDs-from)
		p := e.pages[first/pageIDs]
		p.set(int(from), int(from+count), present)
		e.pages[first/pageIDs] = p
		first, n = first+count, n-count
	}
}

// recount must be called after addRun.
func (e *endedSet) recount() {
	e.size = 0
	for _, p := range e.pages {
		for from, to := range p.runs {
			e.size += uint64(to - from)
		}
	}
}

// clone returns a copy-on-write copy of the set. It needs exclusive access to e.
func (e *endedSet) clone() *endedSet {
	for key, p := range e.pages {
		p.shared = true
		e.pages[key] = p
	}
	return &endedSet{maps.Clone(e.pages), e.size}
}

// maxRun limits how many consecutive session IDs one snapshot record can cover, so that the memory
// that a restore allocates is proportional to its input.
const maxRun = 1 << 16

// runs calls f for each run of n consecutive IDs, in ascending order, until f returns false. It
// splits a longer run after every maxRun IDs, regardless of page boundaries.
func (e *endedSet) runs(f func(first uint64, n uint64) bool) {
	var first, n uint64
	for _, key := range slices.Sorted(maps.Keys(e.pages)) {
		for from, to := range e.pages[key].runs {
			if start := key*pageIDs + uint64(from); start != first+n {
				if n > 0 && !f(first, n) {
					return
				}
				first, n = start, 0
			}
			for n += uint64(to - from); n > maxRun; first, n = first+maxRun, n-maxRun {
				if !f(first, maxRun) {
					return
				}
			}
		}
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
	e.set(first, n, true)
	return true
}

const (
	pageIDs  = 1 << 16
	maxEdges = pageIDs / 16 // a longer list of edges would be larger than a bitmap
)

// idPage is a set of integers below pageIDs. It is a list of edges until that exceeds maxEdges,
// and a bitmap afterwards. The zero value is empty.
type idPage struct {
	// edges alternates between the start and the exclusive end of each run, in ascending order.
	// An end at pageIDs is omitted.
	edges  []uint16
	bitmap []uint64
	shared bool // a clone refers to the slices, so they must be copied before a change
}

// edgesBelow returns the number of edges that are less than i.
func (p idPage) edgesBelow(i int) int {
	if i >= pageIDs {
		return len(p.edges)
	}
	n, _ := slices.BinarySearch(p.edges, uint16(i))
	return n
}

func (p idPage) has(i int) bool {
	if p.bitmap != nil {
		return p.bitmap[i/64]&(1<<(i%64)) != 0
	}
	return p.edgesBelow(i+1)%2 == 1
}

// set adds or removes the integers in [from, to).
func (p *idPage) set(from, to int, present bool) {
	if p.shared {
		*p = idPage{edges: slices.Clone(p.edges), bitmap: slices.Clone(p.bitmap)}
	}
	if p.bitmap != nil {
		for i := from; i < to; i++ {
			if p.has(i) != present {
				p.bitmap[i/64] ^= 1 << (i % 64)
			}
		}
		return
	}
	// Drop the edges within the range, and add one at each end where the neighbor differs.
	i, j := p.edgesBelow(from), p.edgesBelow(to+1)
	ends := make([]uint16, 0, 2)
	if (i%2 == 1) != present {
		ends = append(ends, uint16(from))
	}
	if (j%2 == 1) != present && to < pageIDs {
		ends = append(ends, uint16(to))
	}
	p.edges = slices.Replace(p.edges, i, j, ends...)
	if len(p.edges) > maxEdges {
		dense := idPage{bitmap: make([]uint64, pageIDs/64)}
		for from, to := range p.runs {
			dense.set(from, to, true)
		}
		*p = dense
	}
}

// runs yields the page's integers as ranges [from, to), in ascending order. Ranges may be adjacent.
func (p idPage) runs(yield func(from, to int) bool) {
	for i := 0; i < len(p.edges); i += 2 {
		to := pageIDs
		if i+1 < len(p.edges) {
			to = int(p.edges[i+1])
		}
		if !yield(int(p.edges[i]), to) {
			return
		}
	}
	for i, word := range p.bitmap {
		for word != 0 {
			from := bits.TrailingZeros64(word)
			to := from + bits.TrailingZeros64(^(word >> from))
			if !yield(i*64+from, i*64+to) {
				return
			}
			word = word >> to << to
		}
	}
}
