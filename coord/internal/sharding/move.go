package sharding

import (
	"slices"
	"time"
)

// move transfers a role. In the first step, the target prepares as a secondary while the source
// keeps its role. A move of the primary has a second step, in which the source releases the lock
// and the target acquires it. A failover consists of that second step only.
type move struct {
	from, to  *instance // from is nil in a failover
	role      Role
	reason    string
	preparing bool // in the first step
	added     bool // the target was no secondary before the move
	throttled bool // it counts against maxMoves of both instances
	deadline  time.Time
}

// account adds the move to (sign 1) or subtracts it from (sign -1) the counts of pending moves and
// role changes of its source and target instances.
func (m *move) account(sign int) {
	if m.throttled {
		m.from.moves += sign
		m.to.moves += sign
	}
	switch {
	case m.preparing && m.role == Primary:
		m.from.primaryChange -= sign
		m.to.primaryChange += sign
	case m.preparing:
		m.from.secondaryChange -= sign
	}
}

// viable reports whether the move of shard n to its target instance may continue. An instance that
// recently failed to start a primary in time may take over only a shard whose current primary has
// also failed to start.
func (m *move) viable(n int) bool {
	return m.to.eligible() && (m.role != Primary || len(m.to.stalled) == 0 ||
		m.reason == reasonStalled && !m.to.stalledOn(n))
}

func (in *instance) stalledOn(n int) bool {
	_, found := slices.BinarySearch(in.stalled, n)
	return found
}

// prepare starts a move of shard n by making the target instance load the shard as a secondary. The
// source keeps its role meanwhile.
func (p *planner) prepare(n int, m *move) {
	m.preparing = true
	if m.added = !slices.Contains(p.shards[n].secondaries, m.to); m.added {
		p.addSecondary(n, m.to)
	}
	p.beginMove(n, m, m.to.prepare)
}

func (p *planner) beginMove(n int, m *move, timeout time.Duration) {
	m.deadline = p.now.Add(timeout)
	m.account(1)
	p.shards[n].move = m
	p.moving.add(n)
	p.setAlarm(m.deadline)
	p.touch(n, m.to)
}

func (p *planner) endMove(n int) {
	m := p.shards[n].move
	m.account(-1)
	p.shards[n].move = nil
	p.moving.remove(n)
	p.touch(n, m.to)
}

// advance takes a shard's move as far as the instances' progress allows.
func (p *planner) advance(n int) {
	for m := p.shards[n].move; m != nil; m = p.shards[n].move {
		late := p.now.After(m.deadline)
		switch {
		case m.preparing && m.viable(n) && p.observed.Warm(n, m.to.id):
			p.endMove(n)
			p.commit(n, m)
		case m.preparing && (late || !m.viable(n)):
			p.endMove(n)
			if late {
				p.avoid(m.to)
			}
			if m.added {
				p.dropSecondary(n, m.to)
			}
		case !m.preparing && p.observed.holder(n) == m.to.id:
			p.endMove(n)
		case !m.preparing && late:
			p.endMove(n)
			p.replaceStalled(n)
		default:
			return
		}
	}
}

// commit takes the role for shard n away from the move's source instance. It is called once the
// target has loaded the shard.
func (p *planner) commit(n int, m *move) {
	if m.role == Secondary {
		p.dropSecondary(n, m.from)
		return
	}
	p.promote(n, m.to, m.reason)
	// The deadline allows the old primary two handover timeouts: one for its requests in flight to
	// finish, and one for its callback to return.
	p.beginMove(n, &move{from: m.from, to: m.to, role: Primary, throttled: m.throttled},
		2*m.from.handover+m.to.prepare)
}

// replaceStalled prepares another primary for a shard whose primary has not started in time. The
// stalled one keeps trying meanwhile, so a shard that is slow to load everywhere still starts.
func (p *planner) replaceStalled(n int) {
	s := &p.shards[n]
	if p.observed.holder(n) != "" {
		return // the previous holder is at fault
	}
	p.avoid(s.primary)
	p.replacePrimary(n)
}

// replacePrimary starts to move a shard away from a primary that does not serve it, if another
// instance can take it. The shard must have no move in preparation.
func (p *planner) replacePrimary(n int) {
	s := &p.shards[n]
	usable := func(in *instance) bool {
		return in != s.primary && in.eligible() && !p.wasLate(in) && !in.stalledOn(n)
	}
	to := p.successor(n, func(in *instance) bool { return usable(in) && !p.avoided(in) })
	if to == nil {
		to = p.successor(n, usable)
	}
	if to == nil {
		return
	}
	if s.move != nil {
		p.endMove(n)
	}
	p.prepare(n, &move{from: s.primary, to: to, role: Primary, reason: reasonStalled})
}

// revisitStalled marks for replanning the shards whose primary has reported that it did not become
// ready in time.
func (p *planner) revisitStalled() {
	for _, in := range p.order {
		for _, n := range in.stalled {
			if n >= 0 && n < len(p.shards) && p.shards[n].primary == in {
				p.dirty.add(n)
			}
		}
	}
}

// avoid suspends shard moves to an instance that has missed a deadline. The suspension lasts for
// the instance's prepare timeout.
func (p *planner) avoid(in *instance) {
	in.avoidUntil = p.now.Add(in.prepare)
	p.setAlarm(in.avoidUntil)
}

func (p *planner) avoided(in *instance) bool { return len(in.stalled) > 0 || p.wasLate(in) }

// wasLate reports whether the instance missed the deadline of a shard move so recently that the
// planner still avoids it as a target.
func (p *planner) wasLate(in *instance) bool {
	return !in.avoidUntil.IsZero() && !p.now.After(in.avoidUntil)
}

func (p *planner) setAlarm(at time.Time) {
	if p.alarm.IsZero() || at.Before(p.alarm) {
		p.alarm = at
	}
}

// checkDeadlines marks the shards whose move is overdue for replanning, and records when the next
// deadline is due.
func (p *planner) checkDeadlines() {
	p.alarm, p.unbalanced = time.Time{}, true
	for _, n := range p.moving.list {
		if deadline := p.shards[n].move.deadline; p.now.After(deadline) {
			p.dirty.add(n)
		} else {
			p.setAlarm(deadline)
		}
	}
	for _, in := range p.order {
		if p.wasLate(in) {
			p.setAlarm(in.avoidUntil)
		}
	}
}
