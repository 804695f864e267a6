package sharding

import (
	"math/bits"
	"slices"
	"time"
)

// An instance can limit its copies with Record.MaxCopies. The planner applies the limit only when
// it chooses an instance for a new copy. Promotions, moves in progress and the copies of a
// returning instance ignore it, so an instance can be above its limit. The zone of a full instance
// still counts, so a drain waits for it.
//
// Capacity goes to the shards without a primary, then to the other repairs, then to drains, and
// last to rebalancing. To keep that order, the capacity that one plan frees is used by the next.

// full reports whether the instance's limit forbids another copy.
func (in *instance) full() bool {
	return in.maxCopies > 0 && len(in.held.list)+in.dropped >= in.maxCopies
}

// canHold reports whether the instance has a copy of the shard, or the capacity for one.
func (s *placement) canHold(in *instance) bool { return !in.full() || s.copyOn(in) != nil }

func (p *planner) hasLimits() bool {
	return slices.ContainsFunc(p.sorted, func(in *instance) bool { return in.maxCopies > 0 })
}

// releaseCapacity makes the capacity available that the previous plan has freed.
func (p *planner) releaseCapacity() {
	for _, in := range p.sorted {
		p.reviewAll = p.reviewAll || in.dropped > 0 && in.full()
		in.dropped = 0
	}
}

// allotCapacity precedes a review of all shards. It counts the copies of returning instances, and
// then serves the shards without a primary, and those whose primary has failed.
func (p *planner) allotCapacity() {
	for n := range p.shards {
		p.edit(n, func(*placement) { p.adopt(n) })
	}
	for n := range p.shards {
		p.edit(n, func(*placement) {
			p.advanceMove(n)
			p.choosePrimary(n)
		})
	}
	for n := range p.shards {
		if in := p.shards[n].primary; in != nil && (in.failed(n, Primary) || p.cannotLoad(n, in)) {
			p.review(n)
		}
	}
}

// assignShares divides the primaries and copies among the instances by weight, with the given
// number of copies for each shard. The part that an instance cannot hold goes to the others, or
// they would never be balanced among themselves. If none can hold its part, the limits replace the
// weights.
func (p *planner) assignShares(copies int) {
	// A limit is no reason to unload the copies that an instance already has.
	size := func(in *instance) uint64 { return uint64(max(in.maxCopies, len(in.held.list))) }
	shards, perShard := uint64(len(p.shards)), uint64(max(copies, 1))
	left, weights := shards*perShard, uint64(0) // of the instances that are not capped
	for _, in := range p.sorted {
		weights += uint64(in.weight)
	}
	capped := make(map[*instance]bool)
	for changed := true; changed; {
		changed = false
		for _, in := range p.sorted {
			if in.maxCopies > 0 && !capped[in] && left*uint64(in.weight) > size(in)*weights {
				capped[in], changed = true, true
				left, weights = left-size(in), weights-uint64(in.weight)
			}
		}
	}
	for _, in := range p.sorted {
		switch {
		case !capped[in]:
			in.setShare(left, uint64(in.weight), max(weights, 1)*perShard)
		case weights > 0:
			in.setShare(1, size(in), perShard)
		default:
			in.setShare(shards, size(in), shards*perShard-left)
		}
		in.fairSize = in.share * float64(copies)
	}
}

// setShare sets the instance's share of the primaries to count*part/total.
func (in *instance) setShare(count, part, total uint64) {
	hi, lo := bits.Mul64(count, part)
	whole, remainder := bits.Div64(hi, lo, total)
	in.floor, in.ceil = int(whole), int(whole+min(remainder, 1))
	in.share = float64(whole) + float64(remainder)/float64(total)
}

// The reasons for a [Shortage], other than reasonDrain.
const (
	reasonUnserved  = "unserved"
	reasonReplicate = "replicate"
)

// Shortage is a copy that a shard needs, and that only full instances could take.
type Shortage struct {
	Shard  int
	Reason string
	From   string // in a drain, the name of the instance whose copy must be replaced
}

// shortage is the planner's form of a [Shortage].
type shortage struct {
	reason string
	from   *instance
	full   []*instance // the instances that could otherwise take the copy
}

// shortages returns the copies of shard n that wait for capacity. selectCopies must have run.
func (p *planner) shortages(n int) (all []shortage) {
	s := &p.shards[n]
	need := func(reason string, from *instance, suitable func(*instance) bool) {
		var full []*instance
		for _, in := range p.sorted {
			if !suitable(in) {
				continue
			} else if s.canHold(in) {
				return
			}
			full = append(full, in)
		}
		if len(full) > 0 {
			all = append(all, shortage{reason, from, full})
		}
	}

	staying := 0
	for _, c := range s.copies {
		if !c.surplus {
			staying++
		}
	}
	takesCopy := func(in *instance) bool { return s.canReplicate(n, in) }
	switch {
	case s.primary == nil || !s.primary.canLead():
		if !slices.ContainsFunc(s.copies,
			func(c *shardCopy) bool { return c.absent || c.canLead() && p.loaded(n, c.instance) }) {
			need(reasonUnserved, nil, (*instance).available)
		}
		return all
	case staying == 0:
		need(reasonUnserved, nil, takesCopy)
	case s.primary.failed(n, Primary) && !p.ready(n):
		need(reasonUnserved, nil, func(in *instance) bool { return p.canRescue(n, in) })
	case staying <= p.spec.Secondaries:
		need(reasonReplicate, nil, takesCopy)
	}

	for _, c := range s.copies {
		if s.move == nil && c.draining() && !c.absent && !c.surplus {
			need(reasonDrain, c.instance, func(in *instance) bool {
				return s.fits(in, c.instance) && p.canTake(n, in, Secondary)
			})
		}
	}
	return all
}

// Shortages returns the copies that wait for capacity, as a new coordinator would find them, sorted
// by shard.
func (s *State) Shortages(spec Spec) []Shortage { return s.shortages(newPlanner(spec, s.Table)) }

func (s *State) shortages(p *planner) (all []Shortage) {
	l := new(roster).resolve(s, time.Time{})
	l.apply(p)
	if !p.hasLimits() {
		return nil
	}
	l.restore(p, s)
	p.assessInstances()
	for n := range p.shards {
		p.edit(n, func(*placement) { p.selectCopies(n) })
		for _, x := range p.shortages(n) {
			found := Shortage{Shard: n, Reason: x.reason}
			if x.from != nil {
				found.From = s.Instances[x.from.id].Name
			}
			all = append(all, found)
		}
	}
	return all
}

// freeCapacity starts moves that resolve shortages. The remaining capacity can be in a zone that
// already has the waiting shard. A full instance in another zone then moves a different shard
// there. Each such move lets one missing copy be placed, so the moves come to an end.
func (p *planner) freeCapacity() {
	spare := slices.DeleteFunc(slices.Clone(p.sorted),
		func(in *instance) bool { return in.full() || !in.accepts(Secondary) })
	if len(spare) == 0 || !slices.ContainsFunc(p.sorted, (*instance).full) {
		return
	}
	claimed := make(map[*instance]int) // the shortages that wait for its surplus copies
	stuck := make(map[*instance]bool)  // it has no copy that can move now
	frees := func(in *instance) bool { return in.copyCount+claimed[in] < in.maxCopies }
	moves := func(in *instance) bool {
		stuck[in] = stuck[in] || len(in.held.list) > in.maxCopies || !p.moveAnyCopy(in, spare)
		return !stuck[in]
	}
	for n := range p.shards {
		for _, x := range p.shortages(n) {
			i := slices.IndexFunc(x.full, frees)
			if i < 0 {
				i = slices.IndexFunc(x.full, moves)
			}
			if i >= 0 {
				claimed[x.full[i]]++
			}
		}
	}
}

// moveAnyCopy starts to move one of an instance's copies, preferably a secondary, to one of the
// targets. It reports whether it did.
func (p *planner) moveAnyCopy(from *instance, targets []*instance) bool {
	for _, role := range []Role{Secondary, Primary} {
		for _, n := range from.held.list {
			s := &p.shards[n]
			if !from.canMove() || s.move != nil || (s.primary == from) != (role == Primary) ||
				s.copyOn(from).surplus || !p.secure(n) {
				continue
			}
			if to := pick(n, targets, func(in *instance) bool {
				return !in.full() && in.canMove() && s.fits(in, from) && p.canTake(n, in, role)
			}, byCopies); to != nil {
				p.startMove(n, &move{from: from, to: to, donor: from, role: role})
				return true
			}
		}
	}
	return false
}
