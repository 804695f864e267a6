package discovery

import "math/bits"

// rangeIndex maps a value to one of a list of consecutive ranges that start at 0. A lookup takes
// constant time on average, regardless of the number and sizes of the ranges: a table of
// equal-sized sections gives a starting point that is, on average, less than one range away from
// the result.
//
// A binary search takes three times as long, because its branches are unpredictable.
type rangeIndex struct {
	ends  []uint64 // exclusive end of each range
	first []int32  // the range that contains the start of each section; one section per range
	scale uint64   // sections per unit of value, scaled to 2⁶⁴
}

// newRangeIndex returns the index of the ranges with the given ends. No range may be empty.
func newRangeIndex(ends []uint64) rangeIndex {
	n := uint64(len(ends))
	p := rangeIndex{ends: ends, first: make([]int32, n), scale: ^uint64(0) / ends[n-1] * n}
	next := uint64(0) // the first section that has no entry yet
	for k, end := range ends {
		for last := p.section(end - 1); next <= last; next++ {
			p.first[next] = int32(k)
		}
	}
	return p
}

func (p *rangeIndex) section(value uint64) uint64 {
	n, _ := bits.Mul64(value, p.scale)
	return n
}

// of returns the range that contains value, and the offset of value within it. value must be less
// than the last end.
func (p *rangeIndex) of(value uint64) (place int, rest uint64) {
	if len(p.ends) == 1 {
		return 0, value
	}
	k := int(p.first[p.section(value)])
	// The value often lies in the range after k. The CPU cannot predict when, so take the first
	// step of the search without a branch.
	_, less := bits.Sub64(value, p.ends[k], 0)
	k += 1 - int(less)
	for p.ends[k] <= value {
		k++
	}
	if k > 0 {
		value -= p.ends[k-1]
	}
	return k, value
}
