package sharding

import (
	"cmp"
	"slices"
	"time"
)

const (
	// Instances report the deadlines that they miss. The planner enforces them too, slightly later,
	// for instances that cannot: those that crash or hang.
	deadlineSlack = 2 * time.Second
	// maxExtraCopies limits the copies that a failing shard gets beyond the Spec.
	maxExtraCopies = 2
	// stableTime is how long a shard must have been secure before it loses a copy with data, in
	// case a callback fails just after it has called ready. It is extended by up to stableBatch.
	stableTime  = 3 * time.Second
	stableBatch = 250 * time.Millisecond
)

// review replans shard n. Unlike planned moves, its repairs are not throttled.
func (p *planner) review(n int) {
	p.edit(n, func(*placement) {
		p.adopt(n)
		p.advanceMove(n)
		p.choosePrimary(n)
		p.replaceStalled(n)
		p.addMissingCopies(n)
		p.trackStability(n)
		p.dropSurplus(n)
		p.checkDeadlines(n)
	})
}

// loaded reports whether the instance has a usable copy of shard n now.
func (p *planner) loaded(n int, in *instance) bool {
	return !in.absent && p.observed.Loaded(n, in.id)
}

// hasData is like loaded, but assumes that an absent instance will return with its copy.
func (p *planner) hasData(n int, in *instance) bool { return in.absent || p.loaded(n, in) }

// reliable is like hasData, but excludes a copy whose callback is unstable.
func (p *planner) reliable(n int, in *instance) bool {
	return p.hasData(n, in) && !in.unstable(n, Secondary)
}

// cannotLoad reports whether the instance has missed the deadline to load shard n.
func (p *planner) cannotLoad(n int, in *instance) bool {
	return in.failed(n, Secondary) && !p.reliable(n, in)
}

// ready is like serving, but excludes a primary whose callback is unstable.
func (p *planner) ready(n int) bool {
	return p.serving(n) && !p.shards[n].primary.unstable(n, Primary)
}

// serving reports whether the assigned primary of shard n serves it now.
func (p *planner) serving(n int) bool {
	in := p.shards[n].primary
	return in != nil && in.canLead() && p.observed.holder(n) == in.id && p.observed.Serving(n)
}

// adopt assigns shard n to the instances that arrived with a copy of it. If the shard has been
// placed elsewhere, dropSurplus drops these copies again.
func (p *planner) adopt(n int) {
	for id := range p.observed.loadedBy(n) {
		if in := p.instances[id]; in != nil && in.arriving && p.shards[n].copyOn(in) == nil {
			p.addCopy(n, in).surplus = true
		}
	}
}

// advanceMove takes the move of shard n as far as the instances' progress allows.
func (p *planner) advanceMove(n int) {
	s := &p.shards[n]
	m := s.move
	switch {
	case m == nil || m.handover:
	case !p.viable(n, m):
		p.cancelMove(n)
	case !p.reliable(n, m.to):
	case m.role == Secondary:
		s.move = nil
	default:
		s.promote(m.to, m.reason)
		m.handover = true
	}
	if s.handingOver() && (p.ready(n) || m.to.failed(n, Primary) || !p.loaded(n, m.to)) {
		s.move = nil
	}
}

// viable reports whether a move whose target is still loading shard n may continue.
func (p *planner) viable(n int, m *move) bool {
	s := &p.shards[n]
	switch {
	case m.reason == reasonStalled:
		return m.from == s.primary && p.canRescue(n, m.to) && !p.ready(n)
	case !m.to.available() || p.cannotLoad(n, m.to) || s.copyOn(m.from) == nil:
		return false
	case m.role == Secondary:
		return m.from != s.primary
	}
	return m.from == s.primary && !m.to.failed(n, Primary) && !m.to.avoidPrimaries
}

// canRescue reports whether the instance may replace the stalled primary of shard n. A draining
// instance may if it still has the data.
func (p *planner) canRescue(n int, in *instance) bool {
	hasCopy := p.shards[n].copyOn(in) != nil && p.loaded(n, in)
	return (in.available() || hasCopy && in.canLead() && !in.suspect) &&
		!in.failed(n, Primary) && !p.cannotLoad(n, in)
}

// cancelMove abandons the move of shard n, if any. A copy that the move has added becomes surplus.
func (p *planner) cancelMove(n int) {
	s := &p.shards[n]
	if m := s.move; m != nil && !m.handover && m.donor != nil {
		if donor := s.copyOn(m.donor); donor != nil {
			donor.surplus, s.copyOn(m.to).surplus = false, true
		}
	}
	s.move = nil
}

// choosePrimary replaces a primary that is missing, cannot lead or has lost its copy. It prefers a
// loaded copy, then waits for an absent one, and only then assigns an instance without the data.
func (p *planner) choosePrimary(n int) {
	s := &p.shards[n]
	present := s.primary != nil && s.primary.canLead()
	if present && (p.loaded(n, s.primary) ||
		!p.observed.everServed(n) && !p.cannotLoad(n, s.primary)) {
		return // in a new shard, a secondary that loads sooner does not displace the primary
	}
	holders := make([]*instance, len(s.copies))
	for i, c := range s.copies {
		holders[i] = c.instance
	}
	order := p.bySuitability(n)
	to := pick(n, holders, func(in *instance) bool { return in.canLead() && p.loaded(n, in) }, order)
	if to == nil {
		if present || slices.ContainsFunc(holders, func(in *instance) bool { return in.absent }) {
			return
		}
		to = pick(n, p.sorted,
			func(in *instance) bool { return in.available() && s.canHold(in) }, order)
		if to == nil {
			return
		}
	}
	p.cancelMove(n)
	reason := reasonFailover
	if s.reason == "" && len(s.copies) == 0 {
		reason = reasonUnassigned
	}
	if s.copyOn(to) == nil {
		p.addCopy(n, to)
	}
	s.promote(to, reason)
}

// bySuitability returns the order in which instances are tried as the new primary of shard n.
func (p *planner) bySuitability(n int) func(a, b *instance) int {
	s := &p.shards[n]
	capable := func(in *instance) bool { return !in.failed(n, Primary) && !p.cannotLoad(n, in) }
	trusted := func(in *instance) bool {
		return !in.avoidPrimaries && !in.suspect && !in.flapping && !in.unstable(n, Secondary) &&
			(!in.avoidCopies || p.loaded(n, in))
	}
	return func(a, b *instance) int {
		return cmp.Or(trueFirst(capable(a), capable(b)), trueFirst(trusted(a), trusted(b)),
			trueFirst(p.loaded(n, a), p.loaded(n, b)), trueFirst(!a.draining(), !b.draining()),
			trueFirst(s.copyOn(a) != nil, s.copyOn(b) != nil), byPrimaries(a, b))
	}
}

// replaceStalled moves shard n away from a primary that was not ready in time, if an instance
// exists that has not failed on the shard too. The primary keeps trying meanwhile.
func (p *planner) replaceStalled(n int) {
	s := &p.shards[n]
	if s.primary == nil || !s.primary.failed(n, Primary) || p.ready(n) ||
		s.move != nil && s.move.reason == reasonStalled {
		return
	}
	to := pick(n, p.sorted, func(in *instance) bool { return p.canRescue(n, in) && s.canHold(in) },
		p.bySuitability(n))
	if to == nil {
		return
	}
	p.cancelMove(n)
	if s.copyOn(to) == nil {
		if !p.ensureCapacity(n) {
			return
		}
		p.addCopy(n, to)
	}
	s.move = &move{from: s.primary, to: to, role: Primary, reason: reasonStalled}
	p.advanceMove(n)
}

// ensureCapacity reports whether shard n may get another copy. A shard that fails everywhere would
// otherwise end up on every instance. At the limit, ensureCapacity drops the newest copy that has
// failed, but never one with data among the oldest, from which the others were loaded.
func (p *planner) ensureCapacity(n int) bool {
	s := &p.shards[n]
	if len(s.copies) < p.spec.Secondaries+1+maxExtraCopies {
		return true
	}
	for i, c := range slices.Backward(s.copies) {
		busy := c.instance == s.primary || s.move != nil && s.move.to == c.instance
		failed := p.cannotLoad(n, c.instance) || i > p.spec.Secondaries && c.failed(n, Primary)
		if busy || !failed || i <= p.spec.Secondaries && p.hasData(n, c.instance) {
			continue
		}
		if !p.loaded(n, c.instance) ||
			p.confirmedElsewhere(n, c.instance, func(*shardCopy) bool { return true }) {
			p.dropCopy(n, c.instance)
			return true
		}
	}
	return false
}

// selectCopies decides which copies of shard n are to stay, at most one in each zone, and marks the
// others as surplus. It returns the number of copies that stay.
func (p *planner) selectCopies(n int) (staying int) {
	s := &p.shards[n]
	var target, donor *instance
	if s.move != nil {
		target, donor = s.move.to, s.move.donor
	}
	var buffer [MaxSecondaries + 1 + maxExtraCopies]*shardCopy
	ranked := append(buffer[:0], s.copies...)
	slices.SortStableFunc(ranked, func(a, b *shardCopy) int {
		return cmp.Or(trueFirst(a.instance == target, b.instance == target),
			trueFirst(a.instance == s.primary, b.instance == s.primary),
			trueFirst(!a.draining(), !b.draining()),
			trueFirst(p.reliable(n, a.instance), p.reliable(n, b.instance)),
			trueFirst(!a.absent, !b.absent), // an absent copy misses writes, and may never return
			trueFirst(!a.surplus, !b.surplus), byCopies(a.instance, b.instance))
	})
	for i, c := range ranked {
		wasSurplus := c.surplus
		c.surplus = staying > p.spec.Secondaries || c.instance == donor ||
			p.cannotLoad(n, c.instance) || slices.ContainsFunc(ranked[:i],
			func(x *shardCopy) bool { return !x.surplus && x.zone == c.zone })
		if !c.surplus {
			staying++
			if wasSurplus {
				s.stableAt = time.Time{} // the time so far was measured without this copy
			}
		}
	}
	return staying
}

// canReplicate reports whether the instance, capacity aside, can take a copy that shard n lacks.
func (s *placement) canReplicate(n int, in *instance) bool {
	return in.available() && s.fits(in, nil) && !in.failed(n, Secondary)
}

// addMissingCopies adds the copies that shard n lacks, as far as the zones and limits allow.
func (p *planner) addMissingCopies(n int) {
	s := &p.shards[n]
	staying := p.selectCopies(n)
	if s.primary == nil || s.primary.absent {
		return // there is no source to copy from
	}
	for ; staying <= p.spec.Secondaries; staying++ {
		to := pick(n, p.sorted, func(in *instance) bool {
			return !in.full() && s.canReplicate(n, in)
		}, func(a, b *instance) int {
			return cmp.Or(trueFirst(!a.avoidCopies, !b.avoidCopies), byCopies(a, b))
		})
		if to == nil || !p.ensureCapacity(n) {
			return
		}
		p.addCopy(n, to)
	}
}

// secure reports whether shard n has a ready primary, and reliable data in all copies that are to
// stay. The session of a crashed instance shows its copies as loaded until it expires, and an
// absent instance may have lost its data, so neither counts.
func (p *planner) secure(n int) bool {
	return p.ready(n) && p.replicated(n) && !slices.ContainsFunc(p.shards[n].copies,
		func(c *shardCopy) bool { return !c.surplus && (c.suspect || c.absent && c.stateful) })
}

func (p *planner) replicated(n int) bool {
	return !slices.ContainsFunc(p.shards[n].copies,
		func(c *shardCopy) bool { return !c.surplus && !p.reliable(n, c.instance) })
}

func (p *planner) trackStability(n int) {
	if s := &p.shards[n]; !p.secure(n) {
		s.stableAt = time.Time{}
	} else if s.stableAt.IsZero() {
		if p.now.After(p.batchAt) {
			p.batchAt = p.now.Add(stableBatch)
		}
		s.stableAt = p.batchAt.Add(stableTime)
	}
}

// dispensable reports whether shard n may lose the loaded copy on the instance. Without a Replica
// callback, the copy has no data that would be worth waiting for. It may probe other instances, so
// callers must check their other conditions first.
func (p *planner) dispensable(n int, in *instance) bool {
	return p.secure(n) && (!in.stateful || !p.awaitsTime(p.shards[n].stableAt)) &&
		p.confirmedElsewhere(n, in, func(c *shardCopy) bool { return !c.surplus })
}

// dropSurplus drops the surplus copies of shard n whose replacements are ready. A copy that has
// missed its deadline keeps loading until then, so a shard that is slow to load everywhere still
// starts.
func (p *planner) dropSurplus(n int) {
	s := &p.shards[n]
	if !slices.ContainsFunc(s.copies, func(c *shardCopy) bool { return c.surplus }) ||
		!p.replicated(n) {
		return
	}
	var zones []string
	for _, c := range s.copies {
		if !c.surplus {
			zones = append(zones, c.zone)
		}
	}
	for _, c := range slices.Clone(s.copies) {
		replaced := len(zones) > p.spec.Secondaries || slices.Contains(zones, c.zone) ||
			c.retiring && len(p.shortages(n)) == 0
		busy := c.instance == s.primary || s.move != nil && s.move.to == c.instance
		if c.surplus && replaced && !busy && (!p.hasData(n, c.instance) || p.dispensable(n, c.instance)) {
			p.dropCopy(n, c.instance)
		}
	}
}

// checkDeadlines starts, stops and enforces the deadlines of shard n. They keep running when an
// instance retries or restarts.
func (p *planner) checkDeadlines(n int) {
	s := &p.shards[n]
	for _, c := range s.copies {
		if !c.absent {
			p.track(&c.deadline, c.instance, taskKey{n, Secondary}, p.loaded(n, c.instance))
		}
	}
	in, holder := s.primary, p.observed.holder(n)
	// Once it has started, the primary's deadline also covers reloading the shard.
	if in != nil && in.canLead() && (holder == "" || holder == in.id) &&
		(p.loaded(n, in) || !s.deadline.IsZero()) {
		p.track(&s.deadline, in, taskKey{n, Primary}, p.serving(n))
	} else {
		s.deadline = time.Time{}
	}
}

// track updates one deadline. A miss counts against the instance until it has had time to miss the
// next one, or has done the task.
func (p *planner) track(deadline *time.Time, in *instance, task taskKey, done bool) {
	_, overdue := in.overdue[task]
	limit := in.prepare + deadlineSlack
	switch {
	case done:
		*deadline = time.Time{}
		delete(in.overdue, task)
		p.reviewAll = p.reviewAll || overdue
	case deadline.IsZero():
		*deadline = p.now.Add(limit)
		p.awaitsTime(*deadline)
	case !p.awaitsTime(*deadline):
		*deadline = p.now.Add(limit)
		in.overdue[task], p.reviewAll = deadline.Add(deadlineSlack), true
	}
}
