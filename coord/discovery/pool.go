package discovery

import (
	"math"
	"slices"
	"strings"
)

// maxLeaf is the maximum number of instances in one segment (leaf) of an instance list. An update
// copies one segment and the list of segments, which are about equally long at 10,000 instances.
const maxLeaf = 128

// pool is an immutable list of instances, sorted by ID and stored in segments called leaves. An
// update creates a new pool that shares all unmodified leaves with the old one.
type pool struct {
	leaves  []*leaf
	count   int        // number of instances
	sum     uint64     // total weight
	counts  rangeIndex // maps an instance index to its leaf
	weights rangeIndex // maps a cumulative weight to its leaf; empty if even
	even    bool       // all weights are equal
	stride  uint64     // step between consecutive picks; see strideOf
	edits   uint64     // sequence number of the edit that created the pool
}

// leaf is a non-empty segment of a sorted instance list, and is the unit of copy-on-write.
type leaf struct {
	all       []*Instance
	sum       uint64     // total weight
	low, high uint64     // minimum and maximum weight
	weights   rangeIndex // maps a cumulative weight to its instance; empty if all weights are equal
	loads     []uint32   // loadOf each instance; nil if all loads are 0
	same      bool       // all instances are known to have weight low and no load
	edit      uint64     // the edit that created the leaf, which alone may modify it
}

// share returns the instance's weight as a positive integer, in thousandths.
func (i *Instance) share() uint64 { return max(uint64(i.Weight*1000+0.5), 1) }

// at returns the list segment that holds the nth instance, and the instance's index within that
// segment.
func (p *pool) at(n uint64) (*leaf, int) {
	k, n := p.counts.of(n)
	return p.leaves[k], int(n)
}

// atWeight returns the list segment and index of the instance at cumulative weight w, which must be
// less than the total weight. It must not be called if all weights are equal.
func (p *pool) atWeight(w uint64) (*leaf, int) {
	k, w := p.weights.of(w)
	l := p.leaves[k]
	if l.low == l.high {
		return l, int(w / l.low)
	}
	n, _ := l.weights.of(w)
	return l, n
}

// loadOf converts an instance's load to an integer with the same ordering, which can be compared
// without branching.
func loadOf(i *Instance) uint32 { return math.Float32bits(float32(max(i.Load, 0))) }

// load returns the reported load of the segment's nth instance, as an integer for comparisons.
func (l *leaf) load(n int) uint32 {
	if l.loads == nil {
		return 0
	}
	return l.loads[n]
}

// get returns the instance with the given ID, or nil.
func (p *pool) get(id string) *Instance { return lookUp(p.leaves, id) }

// get is like pool.get for the edited list.
func (e *edit) get(id string) *Instance { return lookUp(e.leaves, id) }

func lookUp(leaves []*leaf, id string) *Instance {
	if k, n, ok := find(leaves, id); ok {
		return leaves[k].all[n]
	}
	return nil
}

// find returns the list segment and index of the instance with the given ID, or the position at
// which to insert it.
func find(leaves []*leaf, id string) (k, n int, ok bool) {
	k, ok = slices.BinarySearchFunc(leaves, id, func(l *leaf, id string) int {
		return strings.Compare(l.all[0].ID, id)
	})
	if ok || len(leaves) == 0 {
		return k, 0, ok
	}
	k = max(k-1, 0) // the last leaf whose first ID is smaller
	n, ok = slices.BinarySearchFunc(leaves[k].all, id, func(i *Instance, id string) int {
		return strings.Compare(i.ID, id)
	})
	return k, n, ok
}

// edit builds a new instance list from an existing one, copying only the segments that it modifies.
type edit struct {
	from   *pool
	leaves []*leaf
	number uint64
}

func (p *pool) edit() *edit {
	return &edit{from: p, leaves: p.leaves, number: p.edits + 1}
}

// own returns segment k of the instance list for modification, copying it first if the original
// list shares it.
func (e *edit) own(k int) *leaf {
	l := e.leaves[k]
	if l.edit == e.number {
		return l
	}
	l = &leaf{all: append(make([]*Instance, 0, len(l.all)+1), l.all...), low: l.low,
		same: l.same, edit: e.number}
	e.ownList()
	e.leaves[k] = l
	return l
}

// ownList copies the slice of segments before it is modified, if the original instance list still
// shares it.
func (e *edit) ownList() {
	if len(e.leaves) > 0 && len(e.from.leaves) > 0 && &e.leaves[0] == &e.from.leaves[0] {
		e.leaves = append(make([]*leaf, 0, len(e.leaves)+1), e.leaves...)
	}
}

// put adds an instance, or replaces the instance with the same ID.
func (e *edit) put(i *Instance) {
	k, n, ok := find(e.leaves, i.ID)
	if len(e.leaves) == 0 {
		e.leaves = []*leaf{{all: []*Instance{i}, edit: e.number}}
		return
	}
	if ok && e.leaves[k].all[n] == i {
		return
	}
	l := e.own(k)
	l.same = l.same && i.share() == l.low && i.Load == 0
	if ok {
		l.all[n] = i
		return
	}
	l.all = slices.Insert(l.all, n, i)
	if len(l.all) <= maxLeaf {
		return
	}
	half := len(l.all) / 2
	if k == len(e.leaves)-1 && n == len(l.all)-1 {
		half = len(l.all) - 1 // keep leaves full when instances are added in order
	}
	right := &leaf{all: slices.Clone(l.all[half:]), low: l.low, same: l.same, edit: e.number}
	clear(l.all[half:])
	l.all = l.all[:half]
	e.leaves = slices.Insert(e.leaves, k+1, right)
}

// remove deletes the instance with the given ID, if there is one.
func (e *edit) remove(id string) {
	k, n, ok := find(e.leaves, id)
	if !ok {
		return
	}
	l := e.own(k)
	l.all = slices.Delete(l.all, n, n+1)
	if len(l.all) == 0 {
		e.leaves = slices.Delete(e.leaves, k, k+1)
		return
	}
	// Merge small adjacent segments, to keep their number low.
	if k+1 < len(e.leaves) && len(l.all)+len(e.leaves[k+1].all) <= maxLeaf/2 {
		right := e.leaves[k+1]
		l.all, l.same = append(l.all, right.all...), l.same && right.same && l.low == right.low
		e.leaves = slices.Delete(e.leaves, k+1, k+2)
	}
}

// done returns the edited instance list. The edit must not be used afterwards.
func (e *edit) done() *pool {
	if len(e.leaves) == 0 {
		return &pool{edits: e.number}
	}
	if len(e.from.leaves) > 0 && &e.leaves[0] == &e.from.leaves[0] {
		return e.from // nothing has changed
	}
	p := &pool{leaves: e.leaves, edits: e.number}
	counts, low, high := make([]uint64, len(e.leaves)), ^uint64(0), uint64(0)
	for k, l := range e.leaves {
		if l.edit == e.number {
			l.weigh()
		}
		low, high = min(low, l.low), max(high, l.high)
		p.count, p.sum = p.count+len(l.all), p.sum+l.sum
		counts[k] = uint64(p.count)
	}
	p.counts, p.even, p.stride = newRangeIndex(counts), low == high, strideOf(p.count)
	if !p.even {
		sums, sum := make([]uint64, len(e.leaves)), uint64(0)
		for k, l := range e.leaves {
			sum += l.sum
			sums[k] = sum
		}
		p.weights = newRangeIndex(sums)
	}
	return p
}

// weigh recomputes the weight and load summaries of a list segment. It skips the scan if all its
// instances are known to have the same weight and no load.
func (l *leaf) weigh() {
	if l.same {
		l.high, l.sum = l.low, l.low*uint64(len(l.all))
		return
	}
	l.low, l.high, l.sum, l.weights, l.loads = ^uint64(0), 0, 0, rangeIndex{}, nil
	for n, i := range l.all {
		w := i.share()
		l.low, l.high, l.sum = min(l.low, w), max(l.high, w), l.sum+w
		load := loadOf(i)
		if load != 0 && l.loads == nil {
			l.loads = make([]uint32, len(l.all))
		}
		if l.loads != nil {
			l.loads[n] = load
		}
	}
	if l.low == l.high {
		l.same = l.loads == nil
		return
	}
	sums, sum := make([]uint64, len(l.all)), uint64(0)
	for n, i := range l.all {
		sum += i.share()
		sums[n] = sum
	}
	l.weights = newRangeIndex(sums)
}

// compare calls f for each ID whose instance differs between two instance lists, passing nil for a
// missing instance. It skips the segments that both lists share, so its cost is proportional to the
// number of segments plus the size of the difference.
func compare(a, b *pool, f func(was, is *Instance)) {
	var ka, na, kb, nb int
	for ka < len(a.leaves) || kb < len(b.leaves) {
		switch {
		case ka == len(a.leaves):
			f(nil, b.leaves[kb].all[nb])
			b.next(&kb, &nb)
			continue
		case kb == len(b.leaves):
			f(a.leaves[ka].all[na], nil)
			a.next(&ka, &na)
			continue
		case na == 0 && nb == 0 && a.leaves[ka] == b.leaves[kb]:
			ka++
			kb++
			continue
		}

		was, is := a.leaves[ka].all[na], b.leaves[kb].all[nb]
		if was == is {
			a.next(&ka, &na)
			b.next(&kb, &nb)
			continue
		}

		order := strings.Compare(was.ID, is.ID)
		switch {
		case order < 0:
			f(was, nil)
		case order > 0:
			f(nil, is)
		default:
			f(was, is)
		}
		if order <= 0 {
			a.next(&ka, &na)
		}
		if order >= 0 {
			b.next(&kb, &nb)
		}
	}
}

// next advances a position in the instance list, given as a segment and an index, by one instance.
func (p *pool) next(k, n *int) {
	*n++
	if *n == len(p.leaves[*k].all) {
		*k, *n = *k+1, 0
	}
}
