package sharding

import (
	"cmp"
	"slices"
	"time"
)

// Copies are expensive to move, and in a rolling replacement each arrival is followed by a drain.
// Balancing the copies after both would move most of them twice. So the planner balances only the
// primaries promptly, lets copies flow from old instances to new ones, and evens them out later.
const (
	// arrivalDelay is how long rebalancing ignores a new instance, in case a drain follows.
	arrivalDelay = time.Second
	// evenOutDelay is how long no instance must have arrived or changed its weight before the
	// numbers of copies are evened out.
	evenOutDelay = 2 * time.Minute

	// These are fractions of an instance's fair number of copies.
	nearlyEmpty = 0.6 // below this, it gives no copy to a newcomer; a new one is filled by a drain
	overfill    = 1.0 // how far above the others a drain fills it then
	overloaded  = 1.7 // above this, it sheds copies without waiting for evenOutDelay
	tolerance   = 0.2 // a smaller difference between two instances is not worth a copy
)

// balance starts planned moves, as far as the instances' limits allow.
func (p *planner) balance() {
	draining := slices.ContainsFunc(p.sorted,
		func(in *instance) bool { return in.draining() && len(in.held.list) > 0 })
	inFlux := false // some instance will probably take shards soon
	for _, in := range p.sorted {
		in.replacement = draining && p.spec.Secondaries > 0 &&
			(in.replacement || p.awaitsFilling(in))
		inFlux = p.isOnHold(in) && !in.draining() || in.absent || in.suspect || inFlux
	}
	for _, in := range p.sorted {
		if in.draining() && !in.absent {
			p.drain(in)
		}
	}
	if slices.ContainsFunc(p.sorted,
		func(in *instance) bool { return in.draining() && in.moves > 0 }) {
		return
	}
	for p.balancePrimaries(inFlux) {
	}
	if inFlux {
		return
	}
	p.freeCapacity()
	for p.evenOutCopies() {
	}
}

// awaitsFilling reports whether the instance is nearly empty because it is new, and not because it
// has given its copies to newer instances.
func (p *planner) awaitsFilling(in *instance) bool {
	filled := func(in *instance) bool { return float64(in.copyCount) >= nearlyEmpty*in.fairSize }
	return !filled(in) && !slices.ContainsFunc(p.sorted,
		func(x *instance) bool { return x.joined > in.joined && !x.draining() && filled(x) })
}

// isOnHold reports whether rebalancing must not give the instance primaries yet.
func (p *planner) isOnHold(in *instance) bool {
	return p.awaitsTime(in.balancedAt) || p.awaitsTime(in.heldUntil)
}

// startMove starts a planned move of shard n, which must have none.
func (p *planner) startMove(n int, m *move) {
	m.reason = reasonRebalance
	if m.from.draining() {
		m.reason = reasonDrain
	}
	p.edit(n, func(s *placement) {
		s.move = m
		if s.copyOn(m.to) == nil {
			p.addCopy(n, m.to)
			s.copyOn(m.donor).surplus = true
		} else {
			m.donor = nil
		}
	})
	p.review(n)
}

// canTake reports whether a planned move may give the instance a role for shard n.
func (p *planner) canTake(n int, in *instance, role Role) bool {
	return in.accepts(role) && !p.cannotLoad(n, in) && !in.unstable(n, Secondary) &&
		(role != Primary || !in.failed(n, Primary))
}

// drain moves the roles of an instance without weight to other instances. A move waits for its best
// target, because a second move would cost another copy.
func (p *planner) drain(from *instance) {
	if !from.canMove() || !slices.ContainsFunc(p.sorted, (*instance).available) {
		return
	}
	for _, n := range slices.Clone(from.held.list) {
		s, role := &p.shards[n], Secondary
		if s.primary == from {
			role = Primary
		}
		if !from.canMove() {
			return
		} else if s.move != nil || role == Secondary && s.copyOn(from).surplus {
			continue
		}
		switch to := p.drainTarget(n, from, role); {
		case to != nil && to.canMove():
			p.startMove(n, &move{from: from, to: to, donor: from, role: role})
		case role == Secondary && from.retiring && !slices.ContainsFunc(p.sorted,
			func(in *instance) bool { return !in.retiring && s.fits(in, from) }) &&
			p.dispensable(n, from):
			// The group is being scaled down to zones that cannot hold a replacement. The zones of
			// full instances can, so the drain waits for them.
			p.edit(n, func(*placement) { p.dropCopy(n, from) })
		}
	}
}

// drainTarget returns the instance that should take over a role for shard n, or nil.
func (p *planner) drainTarget(n int, from *instance, role Role) *instance {
	s := &p.shards[n]
	cost := func(in *instance) float64 {
		if in.replacement {
			return in.excessCopies() - overfill*in.fairSize
		}
		return in.excessCopies()
	}
	to := pick(n, p.sorted,
		func(in *instance) bool { return !in.full() && s.fits(in, from) && p.canTake(n, in, role) },
		func(a, b *instance) int { return cmp.Compare(cost(a), cost(b)) })
	for _, c := range s.copies {
		if role == Primary && p.canTake(n, c.instance, role) &&
			(to == nil || c.surplus || byPrimaries(c.instance, to) <= 0) {
			to = c.instance
		}
	}
	return to
}

// imbalance selects the instances that should give up a primary, and those that should gain one.
type imbalance struct{ source, target func(*instance) bool }

// imbalances returns the ways to bring every instance's primaries within its rounded share, the
// most useful first.
func (p *planner) imbalances(inFlux bool) []imbalance {
	gives := func(in *instance) bool { return !in.draining() && !in.absent && !in.suspect }
	takes := func(in *instance) bool { return in.accepts(Primary) && !p.isOnHold(in) }
	mustGive := func(in *instance) bool { return in.primaries > in.ceil && gives(in) }
	mayGive := func(in *instance) bool { return in.primaries > in.floor && gives(in) }
	mustTake := func(in *instance) bool { return in.primaries < in.floor && takes(in) }
	mayTake := func(in *instance) bool { return in.primaries < in.ceil && takes(in) && !inFlux }
	all := []imbalance{{mustGive, mustTake}, {mayGive, mustTake}, {mustGive, mayTake}}
	return slices.DeleteFunc(all, func(b imbalance) bool {
		return !slices.ContainsFunc(p.sorted, b.source) || !slices.ContainsFunc(p.sorted, b.target)
	})
}

// balancePrimaries starts one move of a primary, and reports whether it did. It copies a shard only
// if no chain of promotions can improve the balance.
func (p *planner) balancePrimaries(inFlux bool) bool {
	imbalances := p.imbalances(inFlux)
	for _, b := range imbalances {
		if n, to := p.findPromotion(b, false); to != nil {
			p.startMove(n, &move{from: p.shards[n].primary, to: to, role: Primary})
			return true
		}
		if _, to := p.findPromotion(b, true); to != nil {
			return false // wait for the moves that block it
		}
	}
	return len(imbalances) > 0 && p.copyPrimary(imbalances[0])
}

// findPromotion searches for the shortest chain of promotions that passes a primary from a source
// to a target. It returns the chain's first step: a shard of the source, and the secondary to
// promote. Unless blocked is set, it uses only steps that can start now.
func (p *planner) findPromotion(b imbalance, blocked bool) (shard int, to *instance) {
	var queue []*instance
	reached := make(map[*instance]bool)
	for _, in := range p.sorted {
		if b.target(in) && p.spec.Secondaries > 0 {
			queue, reached[in] = append(queue, in), true
		}
	}
	for ; len(queue) > 0; queue = queue[1:] {
		to := queue[0]
		if !blocked && !to.canMove() {
			continue
		}
		for _, n := range to.held.list {
			s := &p.shards[n]
			from := s.primary
			if s.move != nil && s.move.role == Primary {
				from = s.move.to
			}
			if from == nil || reached[from] || s.copyOn(to).surplus || !p.canTake(n, to, Primary) ||
				!blocked && (s.move != nil || !from.canMove()) {
				continue
			}
			if b.source(from) {
				return n, to
			}
			reached[from] = true
			if from.accepts(Primary) && !p.isOnHold(from) {
				queue = append(queue, from)
			}
		}
	}
	return 0, nil
}

// copyPrimary starts to move a primary to an instance that has no copy of the shard yet, and
// reports whether it did. The copy that this replaces is taken from the oldest possible instance,
// which a rolling replacement would drain next.
func (p *planner) copyPrimary(b imbalance) bool {
	source := func(in *instance) bool { return in != nil && in.canMove() && b.source(in) }
	var targets, donors []*instance
	for _, in := range p.sorted {
		if b.target(in) && in.canMove() && !in.full() {
			targets = append(targets, in)
		} else if source(in) || p.spec.Secondaries > 0 && !in.absent {
			donors = append(donors, in)
		}
	}
	if len(targets) == 0 || !slices.ContainsFunc(donors, source) {
		return false
	}
	slices.SortStableFunc(targets, byPrimaries)
	slices.SortStableFunc(donors, func(a, b *instance) int {
		return cmp.Or(trueFirst(a.overloaded(), b.overloaded()),
			trueFirst(a.hasSpareCopies(), b.hasSpareCopies()), cmp.Compare(a.joined, b.joined))
	})
	for _, to := range targets {
		for _, donor := range donors {
			for _, n := range slices.Backward(donor.held.list) {
				s := &p.shards[n]
				if s.move == nil && source(s.primary) && !s.copyOn(donor).surplus &&
					s.fits(to, donor) && p.canTake(n, to, Primary) {
					p.startMove(n, &move{from: s.primary, to: to, donor: donor, role: Primary})
					return true
				}
			}
		}
	}
	return false
}

func (in *instance) overloaded() bool { return float64(in.copyCount) > overloaded*in.fairSize }

func (in *instance) hasSpareCopies() bool {
	return in.copyCount > in.ceil && float64(in.copyCount) > nearlyEmpty*in.fairSize
}

// evenOutCopies starts one move of a secondary to an instance with fewer copies, and reports
// whether it did. Each move reduces the sum of the squared excesses, so the moves come to an end.
// Zones can make an exact balance impossible.
func (p *planner) evenOutCopies() bool {
	if p.spec.Secondaries == 0 || len(p.imbalances(false)) > 0 && slices.ContainsFunc(p.sorted,
		func(in *instance) bool { return in.moves > 0 }) {
		return false // moving the primaries also moves copies
	}
	settled := !p.awaitsTime(p.settledAt)
	ranked := slices.DeleteFunc(slices.Clone(p.sorted), (*instance).draining)
	slices.SortStableFunc(ranked, byCopies)
	for _, from := range slices.Backward(ranked) {
		if !from.canMove() || !settled && !from.overloaded() {
			continue
		}
		minGap := max(2, tolerance*from.fairSize)
		if p.settledAt.IsZero() {
			minGap = 1 // the shards are being placed for the first time
		}
		var blocked []string // zones that can take none of its copies
		for _, to := range ranked {
			if from.excessCopies()-to.excessCopies() < minGap+1e-6 {
				break
			} else if to.full() || !to.accepts(Secondary) || slices.Contains(blocked, to.zone) {
				continue
			}
			i := slices.IndexFunc(from.held.list, func(n int) bool {
				s := &p.shards[n]
				return s.move == nil && s.primary != from && !s.copyOn(from).surplus &&
					s.fits(to, from) && p.secure(n) && p.canTake(n, to, Secondary)
			})
			if i >= 0 && to.canMove() {
				p.startMove(from.held.list[i], &move{from: from, to: to, donor: from, role: Secondary})
				return true
			} else if i >= 0 {
				break // wait for the best target
			}
			blocked = append(blocked, to.zone)
		}
	}
	return false
}
