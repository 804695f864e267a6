package sharding

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// The reasons for an assignment, as operators see them.
const (
	reasonUnassigned = "unassigned" // the shard has had no primary yet
	reasonFailover   = "failover"   // the primary has left or failed
	reasonDrain      = "drain"
	reasonRebalance  = "rebalance"
	reasonStalled    = "stalled" // the primary did not start in time
)

// observer tells the planner how far the instances have got in taking over their assigned shards.
type observer interface {
	// holder returns the ID of the instance that holds a shard's lock, or "".
	holder(shard int) string
	// Warm reports whether an instance has finished preparing a shard.
	Warm(shard int, id string) bool
}

// planner decides which instance has which role. It performs no I/O and reads no clock. Its work
// depends on the number of instances and of affected shards, but not on the total number of shards.
//
// The replicas of a shard are in different zones, except for the target of a move in preparation.
type planner struct {
	spec      Spec
	observed  observer
	shards    []placement
	instances map[string]*instance
	order     []*instance    // sorted by ID
	zones     map[string]int // the number of instances with a positive weight
	now       time.Time

	dirty      shardSet // shards to review
	short      shardSet // shards that lack replicas until another zone appears
	moving     shardSet
	unbalanced bool      // a new move may be necessary or possible
	alarm      time.Time // the earliest deadline, or zero
	changes    []slot    // may have duplicates
}

// placement holds the replicas of a shard.
type placement struct {
	primary     *instance
	secondaries []*instance
	reason      string // why the primary was or will be chosen
	move        *move
}

// slot is an (instance ID, shard) pair, the key of one assignment.
type slot struct {
	id    string
	shard int
}

type instance struct {
	id, zone          string
	seed              uint64 // breaks ties
	weight, maxMoves  int
	prepare, handover time.Duration
	primaries         shardSet
	secondaries       shardSet
	primaryChange     int // the effect that moves in preparation will have
	secondaryChange   int
	quota             int       // the fair number of primaries
	moves             int       // throttled moves in which it takes part
	avoidUntil        time.Time // set after a missed deadline
	stalled           []int     // see Record.Stalled
}

func newPlanner(spec Spec, observed observer) *planner {
	p := &planner{spec: spec, observed: observed, shards: make([]placement, spec.Shards),
		instances: make(map[string]*instance), zones: make(map[string]int)}
	for n := range p.shards {
		p.shards[n].reason = reasonUnassigned
		p.dirty.add(n)
	}
	return p
}

// setInstance adds an instance or changes its weight.
func (p *planner) setInstance(id string, r Record) {
	in := p.instances[id]
	if in == nil {
		// An instance without a zone is a zone of its own.
		in = &instance{id: id, zone: cmp.Or(r.Zone, "\x00"+id), seed: fnv1a(id)}
		p.instances[id] = in
		at, _ := slices.BinarySearchFunc(p.order, id,
			func(x *instance, id string) int { return strings.Compare(x.id, id) })
		p.order = slices.Insert(p.order, at, in)
	}
	in.maxMoves, in.prepare, in.handover = r.MaxMoves, r.Prepare, r.Handover
	if !slices.Equal(in.stalled, r.Stalled) {
		in.stalled = r.Stalled
		p.dirty.addAll(&p.moving) // cancels the moves to this instance
	}
	if r.Unhealthy {
		r.Weight = 0
	}
	p.setWeight(in, r.Weight)
}

func (p *planner) setWeight(in *instance, weight int) {
	switch {
	case in.weight == 0 && weight > 0:
		if p.zones[in.zone]++; p.zones[in.zone] == 1 {
			p.dirty.addAll(&p.short)
		}
	case in.weight > 0 && weight == 0:
		if p.zones[in.zone]--; p.zones[in.zone] == 0 {
			delete(p.zones, in.zone)
		}
		p.dirty.addAll(&p.moving) // cancels the moves to this instance
	}
	in.weight, p.unbalanced = weight, true
}

// removeInstance removes an instance with all its roles.
func (p *planner) removeInstance(id string) {
	in := p.instances[id]
	if in == nil {
		return
	}
	p.setWeight(in, 0)
	delete(p.instances, id)
	p.order = slices.DeleteFunc(p.order, func(x *instance) bool { return x == in })
	for _, n := range slices.Concat(in.primaries.list, in.secondaries.list) {
		s := &p.shards[n]
		if m := s.move; m != nil && (m.to == in || m.preparing && m.from == in) {
			p.endMove(n)
		}
		if s.primary == in {
			s.primary, s.reason = nil, reasonFailover
		} else {
			p.dropSecondary(n, in)
		}
		p.dirty.add(n)
	}
}

// restore adopts the assignments of a previous coordinator. Their moves get new deadlines.
func (p *planner) restore(stored map[string]map[int]Assignment, now time.Time) {
	p.now = now
	var moves []slot
	for _, id := range slices.Sorted(maps.Keys(stored)) {
		in := p.instances[id]
		for _, n := range slices.Sorted(maps.Keys(stored[id])) {
			switch a := stored[id][n]; {
			case n >= len(p.shards) || a.Role == "":
			case in == nil && p.shards[n].primary == nil:
				p.shards[n].reason = reasonFailover
			case in == nil:
			case a.Role == Primary && p.shards[n].primary == nil:
				p.promote(n, in, a.Reason)
			default:
				p.addSecondary(n, in)
				if a.Becomes != "" {
					moves = append(moves, slot{id, n})
				}
			}
		}
	}
	for _, at := range moves {
		a, s := stored[at.id][at.shard], &p.shards[at.shard]
		from, to := p.instances[a.From], p.instances[at.id]
		valid := a.Becomes == Primary && from == s.primary ||
			a.Becomes == Secondary && slices.Contains(s.secondaries, from)
		if valid && from != nil && from != to && s.move == nil {
			p.beginMove(at.shard, &move{from: from, to: to, role: a.Becomes, reason: a.Reason,
				preparing: true, throttled: true, added: a.Becomes == Secondary}, to.prepare)
		}
	}
}

// plan updates the shard assignments to account for the instance changes, progress and missed
// deadlines since the previous call.
func (p *planner) plan(now time.Time) {
	p.now = now
	if !p.alarm.IsZero() && now.After(p.alarm) {
		p.checkDeadlines()
	}
	if p.unbalanced {
		p.revisitStalled()
	}
	if dirty := p.dirty.list; len(dirty) > 0 {
		p.dirty = shardSet{}
		p.computeQuotas()
		for _, n := range dirty {
			p.review(n)
		}
	}
	if p.unbalanced {
		p.computeQuotas()
		p.balancePrimaries()
		p.balanceSecondaries()
		p.unbalanced = false
	}
}

// review replans shard n: it advances any move in progress, and replaces missing or failed
// replicas. Unlike rebalancing, these repairs ignore the limit on concurrent moves.
func (p *planner) review(n int) {
	s := &p.shards[n]
	p.advance(n)
	if s.primary == nil {
		p.failOver(n)
	}
	if s.primary != nil && s.primary.stalledOn(n) && (s.move == nil || !s.move.preparing) {
		p.replacePrimary(n)
		p.advance(n)
	}
	if s.move == nil || !s.move.preparing {
		p.trim(n)
	}
	if p.fill(n) {
		p.short.remove(n)
	} else {
		p.short.add(n)
	}
	if s.primary != nil && s.move == nil && p.observed.holder(n) != s.primary.id {
		p.beginMove(n, &move{to: s.primary, role: Primary}, s.primary.prepare)
	}
}

// failOver chooses a primary for a shard that has none, preferably a warm secondary.
func (p *planner) failOver(n int) {
	s := &p.shards[n]
	if s.move != nil {
		p.endMove(n)
	}
	to := p.successor(n, func(in *instance) bool { return len(in.stalled) == 0 })
	if to == nil {
		to = p.successor(n, func(*instance) bool { return true })
	}
	if to != nil {
		p.promote(n, to, s.reason)
	}
}

// successor returns the acceptable instance that can take over a shard soonest, or nil.
func (p *planner) successor(n int, acceptable func(*instance) bool) *instance {
	warm := func(in *instance) bool { return acceptable(in) && p.observed.Warm(n, in.id) }
	eligible := func(in *instance) bool { return acceptable(in) && in.eligible() }
	to := p.neediest(n, p.shards[n].secondaries, warm)
	if to == nil {
		to = p.neediest(n, p.shards[n].secondaries, eligible)
	}
	if to == nil {
		to = p.neediest(n, p.order, eligible)
	}
	return to
}

// trim drops the secondaries that are surplus or share a zone with another replica.
func (p *planner) trim(n int) {
	s := &p.shards[n]
	if s.primary == nil {
		return
	}
	ranked := slices.Clone(s.secondaries)
	slices.SortStableFunc(ranked, func(a, b *instance) int {
		return cmp.Or(
			trueFirst(a.eligible(), b.eligible()),
			trueFirst(p.observed.Warm(n, a.id), p.observed.Warm(n, b.id)),
			cmp.Compare(a.secondaryCost(-1), b.secondaryCost(-1)),
		)
	})
	zones := []string{s.primary.zone}
	for _, in := range ranked {
		if len(zones) > p.spec.Secondaries || slices.Contains(zones, in.zone) {
			p.dropSecondary(n, in)
		} else {
			zones = append(zones, in.zone)
		}
	}
}

// fill adds missing secondaries, and reports whether the shard has all its replicas.
func (p *planner) fill(n int) bool {
	s := &p.shards[n]
	if s.primary == nil {
		return false
	}
	want := p.spec.Secondaries
	if m := s.move; m != nil && m.added {
		want++
	}
	for len(s.secondaries) < want {
		to := p.leastLoaded(n, nil)
		if to == nil {
			return false
		}
		p.addSecondary(n, to)
	}
	return true
}

// promote makes an instance the primary of a shard, and the previous primary a secondary.
func (p *planner) promote(n int, to *instance, reason string) {
	s := &p.shards[n]
	p.dropSecondary(n, to)
	if from := s.primary; from != nil {
		from.primaries.remove(n)
		p.addSecondary(n, from)
	}
	s.primary, s.reason = to, reason
	to.primaries.add(n)
}

func (p *planner) addSecondary(n int, in *instance) {
	p.shards[n].secondaries = append(p.shards[n].secondaries, in)
	in.secondaries.add(n)
	p.touch(n, in)
}

func (p *planner) dropSecondary(n int, in *instance) {
	s := &p.shards[n]
	s.secondaries = slices.DeleteFunc(s.secondaries, func(x *instance) bool { return x == in })
	in.secondaries.remove(n)
	p.touch(n, in)
}

func (p *planner) touch(n int, in *instance) {
	p.changes = append(p.changes, slot{in.id, n})
	p.unbalanced = true
}

// takeChanges returns the (instance, shard) pairs whose assignment may have changed since the
// previous call, sorted by shard. It omits instances that have left the group.
func (p *planner) takeChanges() []slot {
	changes := slices.DeleteFunc(p.changes, func(s slot) bool { return p.instances[s.id] == nil })
	slices.SortFunc(changes, func(a, b slot) int {
		return cmp.Or(cmp.Compare(a.shard, b.shard), strings.Compare(a.id, b.id))
	})
	p.changes = nil
	return slices.Compact(changes)
}

// assignment returns the current assignment of a present instance.
func (p *planner) assignment(at slot) Assignment {
	in, s := p.instances[at.id], &p.shards[at.shard]
	switch m := s.move; {
	case s.primary == in:
		return Assignment{Role: Primary, Reason: s.reason}
	case m != nil && m.to == in:
		return Assignment{Role: Secondary, Reason: m.reason, Becomes: m.role, From: m.from.id}
	case slices.Contains(s.secondaries, in):
		return Assignment{Role: Secondary}
	}
	return Assignment{}
}
