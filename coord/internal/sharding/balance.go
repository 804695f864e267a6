package sharding

import (
	"cmp"
	"iter"
	"math"
	"math/bits"
	"slices"
)

// maxCandidates limits the shards of an instance that are considered for one move.
const maxCandidates = 64

func (in *instance) eligible() bool { return in.weight > 0 }
func (in *instance) canMove() bool  { return in.moves < in.maxMoves }

// load returns the number of shards for which the instance will be the primary once all moves that
// are being prepared have completed.
func (in *instance) load() int   { return len(in.primaries.list) + in.primaryChange }
func (in *instance) excess() int { return in.load() - in.quota }

// secondaryCost is the amount by which adding (1) or removing (-1) a secondary changes the sum of
// count²/weight over all instances. Every move reduces that sum, so balancing terminates.
func (in *instance) secondaryCost(step int) float64 {
	if !in.eligible() {
		return math.Inf(1)
	}
	return float64(2*(len(in.secondaries.list)+in.secondaryChange)+step) / float64(in.weight)
}

func (in *instance) moveReason() string {
	if in.eligible() {
		return reasonRebalance
	}
	return reasonDrain
}

// rank returns a pseudo-random tie-breaker for placing shard n on the instance. It differs for each
// shard, so that the secondaries of one instance's shards are spread over many other instances.
func (in *instance) rank(n int) uint64 {
	hi, lo := bits.Mul64(in.seed^uint64(n)*0x9e3779b97f4a7c15, 0xd6e8feb86659fd93)
	return hi ^ lo
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// computeQuotas divides the primaries by weight. Fractional shares are rounded up first for
// instances that can thereby keep a shard, then for those with the largest remainders.
func (p *planner) computeQuotas() {
	total := uint64(0)
	for _, in := range p.order {
		total += uint64(in.weight)
	}
	type fraction struct {
		*instance
		remainder uint64
	}
	var fractions []fraction
	left := len(p.shards)
	for _, in := range p.order {
		hi, lo := bits.Mul64(uint64(len(p.shards)), uint64(in.weight))
		whole, remainder := bits.Div64(hi, lo, max(total, 1))
		in.quota = int(whole)
		left -= in.quota
		if remainder > 0 {
			fractions = append(fractions, fraction{in, remainder})
		}
	}
	slices.SortStableFunc(fractions, func(a, b fraction) int {
		return cmp.Or(trueFirst(a.excess() > 0, b.excess() > 0),
			cmp.Compare(b.remainder, a.remainder))
	})
	for _, f := range fractions[:min(left, len(fractions))] {
		f.quota++
	}
}

// best returns the acceptable instance with the lowest cost as a replica of shard n, or nil.
// Instances that are draining or have recently missed a deadline are chosen last.
func (p *planner) best(
	n int, among []*instance, acceptable func(*instance) bool, cost func(*instance) float64,
) (best *instance) {
	var lowest float64
	var preferred bool
	for _, in := range among {
		if !acceptable(in) {
			continue
		}
		c, good := cost(in), in.eligible() && !p.avoided(in)
		if best == nil || good && !preferred ||
			good == preferred && (c < lowest || c == lowest && in.rank(n) < best.rank(n)) {
			best, lowest, preferred = in, c, good
		}
	}
	return best
}

// neediest returns the acceptable instance that is furthest below its quota of primaries.
func (p *planner) neediest(n int, among []*instance, acceptable func(*instance) bool) *instance {
	return p.best(n, among, acceptable, func(in *instance) float64 { return float64(in.excess()) })
}

// leastLoaded returns the least loaded instance that can become a secondary of shard n, or nil. If
// replaced is not nil, it is the secondary whose place the result will take.
func (p *planner) leastLoaded(n int, replaced *instance) *instance {
	return p.best(n, p.order,
		func(in *instance) bool { return in.eligible() && p.fits(n, in, replaced) },
		func(in *instance) float64 { return in.secondaryCost(1) })
}

// fits reports whether the instance can host a replica of shard n without sharing a zone with
// another replica. The secondary that it would replace, if any, does not count.
func (p *planner) fits(n int, in, replaced *instance) bool {
	s := &p.shards[n]
	return in != replaced && (s.primary == nil || s.primary.zone != in.zone) &&
		!slices.ContainsFunc(s.secondaries,
			func(x *instance) bool { return x != replaced && x.zone == in.zone })
}

// candidates yields up to maxCandidates shards of the set that are not already being moved. If the
// caller changes the set, it must stop iterating.
func (p *planner) candidates(set *shardSet) iter.Seq[int] {
	return func(yield func(int) bool) {
		left := maxCandidates
		for _, n := range slices.Backward(set.list) {
			if p.shards[n].move != nil {
				continue
			}
			if left--; left < 0 || !yield(n) {
				return
			}
		}
	}
}

// balancePrimaries starts moves from instances above their quota to instances below it.
func (p *planner) balancePrimaries() {
	for _, from := range p.order {
		for from.excess() > 0 && from.canMove() {
			if !p.movePrimary(from) {
				break
			}
		}
	}
}

// movePrimary starts one move away from an instance, if that is possible now.
func (p *planner) movePrimary(from *instance) bool {
	willing := func(in *instance) bool { return in.eligible() && !p.avoided(in) }
	needy := func(in *instance) bool { return in.excess() < 0 && willing(in) }
	if !from.eligible() && !slices.ContainsFunc(p.order, needy) {
		needy = willing // a drain does not wait for an instance that misses its deadlines
	}
	available := func(in *instance) bool { return in.canMove() && needy(in) }
	if !slices.ContainsFunc(p.order, available) {
		return false
	}
	shard := -1
	var to *instance
	for n := range p.candidates(&from.primaries) {
		// Prefer to promote one of the shard's secondaries, which already has the shard's data.
		shard, to = n, p.neediest(n, p.shards[n].secondaries, available)
		if to != nil || p.spec.Secondaries == 0 {
			break
		}
	}
	if shard < 0 {
		return false
	}
	if to == nil {
		to = p.neediest(shard, p.order, available)
	}
	p.prepare(shard,
		&move{from: from, to: to, role: Primary, reason: from.moveReason(), throttled: true})
	p.review(shard)
	return true
}

// balanceSecondaries starts moves that drain secondaries or even out their numbers. Zones can make
// an exact balance impossible.
func (p *planner) balanceSecondaries() {
	// Moving a primary also changes where the secondaries are, so balance the secondaries only when
	// no such move is being prepared. Instances that are being drained need not wait.
	settled := !slices.ContainsFunc(p.order, func(in *instance) bool { return in.primaryChange != 0 })
	targets := p.secondaryTargets()
	for _, from := range p.order {
		for (settled || !from.eligible()) && from.canMove() && p.moveSecondary(from, targets) {
			targets = p.secondaryTargets()
		}
	}
}

// secondaryTargets returns the instances to which a secondary could be moved now, least loaded
// first. The list is truncated: a shard's other replicas rule out at most Spec.Secondaries zones,
// so instances further down would never be chosen.
func (p *planner) secondaryTargets() []*instance {
	all := slices.DeleteFunc(slices.Clone(p.order),
		func(in *instance) bool { return !in.eligible() || !in.canMove() || p.wasLate(in) })
	slices.SortStableFunc(all,
		func(a, b *instance) int { return cmp.Compare(a.secondaryCost(1), b.secondaryCost(1)) })
	var targets []*instance
	for _, in := range all {
		if len(targets) <= p.spec.Secondaries &&
			!slices.ContainsFunc(targets, func(x *instance) bool { return x.zone == in.zone }) {
			targets = append(targets, in)
		}
	}
	return targets
}

// moveSecondary starts one move of a secondary away from an instance, if that is an improvement.
func (p *planner) moveSecondary(from *instance, targets []*instance) bool {
	for n := range p.candidates(&from.secondaries) {
		for i, to := range targets {
			if to.secondaryCost(1) >= from.secondaryCost(-1) {
				if i == 0 {
					return false
				}
				break
			}
			if p.fits(n, to, from) {
				p.prepare(n, &move{from: from, to: to, role: Secondary, reason: from.moveReason(),
					throttled: true})
				p.review(n)
				return true
			}
		}
		if !from.eligible() && p.leastLoaded(n, from) == nil { // no replacement will ever exist
			p.dropSecondary(n, from)
			p.review(n)
			return true
		}
	}
	return false
}
