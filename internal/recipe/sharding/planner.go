package sharding

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"
)

// observer shows the planner how far the instances have carried out their assignments.
type observer interface {
	// holder returns the ID of the instance that holds a shard's lock, or "".
	holder(shard int) string
	// Serving reports whether the holder of a shard's lock has called ready.
	Serving(shard int) bool
	// everServed reports whether any primary of a shard has called ready.
	everServed(shard int) bool
	// Loaded reports whether an instance has loaded a shard.
	Loaded(shard int, id string) bool
	// loadedBy yields the IDs of the instances that have loaded a shard.
	loadedBy(shard int) iter.Seq[string]
}

// planner decides which instances hold a copy of each shard, and which copy is the primary. It
// performs no I/O and reads no clock: the same calls produce the same assignments.
//
// A copy can take minutes to load, so the planner cannot simply compute an ideal placement from the
// current instances. It changes the existing placement in steps, and waits for the instances to
// report each one. The coordinator passes in the instances, calls plan, and stores the assignments
// that takeChanges lists. Each later call of plan continues from the progress and the deadlines
// since the previous one.
//
// plan works in two layers. repair.go keeps each shard available and replicated, without
// throttling. balance.go starts optional, throttled moves, which repair.go then carries out. A move
// of a primary passes through these states:
//
//   - Loading: the target loads the shard as a secondary, while the source keeps serving. If the
//     move adds a copy, the copy that it replaces is marked as surplus. The move is canceled if the
//     target fails.
//   - Handover: the target has loaded the shard and is assigned as its primary, but is not ready
//     yet.
//   - Finished: the shard has no move. dropSurplus drops the surplus copy once that is safe.
//
// A move of a secondary has no handover. The planner maintains these invariants:
//
//   - A shard has at most one assigned primary and one move.
//   - The copies of a shard that are not surplus are in different zones.
//   - A surplus copy with data is dropped only once the shard has a ready primary and the remaining
//     copies have their data. A stateful copy also waits for stableTime. The exception is
//     ensureCapacity, which limits the copies of a shard that fails everywhere.
//   - A loaded stateful copy is dropped only when another one has just confirmed that it is ready;
//     see [confirmation]. This also holds for ensureCapacity.
//   - A full instance gets no new copy, except those that it returns with; see capacity.go.
//   - Every change of a placement goes through edit. The instances' counts anticipate the
//     completion of all moves, so balance does not correct the same imbalance twice.
//
// For example, a shard has its primary on A and its secondary on B. A drains, and balance chooses C
// as the target. C is assigned a secondary, and A's copy becomes surplus. When C has loaded the
// shard, it becomes the primary, and A a secondary. About three seconds after C is ready, B and C
// are probed, and A's copy is dropped when one of them responds. Had C missed its deadline to load
// the shard, A would have remained the primary until another target had loaded it.
type planner struct {
	spec      Spec
	observed  observer
	shards    []placement
	instances map[string]*instance
	sorted    []*instance // sorted by ID
	now       time.Time

	hasAssigned bool      // some shard has been assigned
	settledAt   time.Time // when the membership will count as stable
	reviewAt    time.Time // the earliest time at which waiting changes the plan, or zero
	batchAt     time.Time // shards that become secure until then share one review
	reviewAll   bool      // an instance has changed, so all shards need a review
	dirty       shardSet  // shards to review
	unbalanced  bool      // a new move may be necessary or possible
	changes     []slot    // may have duplicates
}

// slot is an (instance ID, shard) pair, the key of one assignment.
type slot struct {
	id    string
	shard int
}

func newPlanner(spec Spec, observed observer) *planner {
	return &planner{spec: spec, observed: observed, shards: make([]placement, spec.Shards),
		instances: make(map[string]*instance), reviewAll: true}
}

// setInstance adds an instance or updates its description.
func (p *planner) setInstance(id string, to participant) {
	in := p.instances[id]
	if in == nil {
		// An instance without a zone is a zone of its own.
		in = &instance{id: id, zone: cmp.Or(to.zone, "\x00"+id), seed: fnv1a(id), arriving: true,
			overdue: make(map[taskKey]time.Time)}
		p.instances[id] = in
		at, _ := slices.BinarySearchFunc(p.sorted, id,
			func(x *instance, id string) int { return strings.Compare(x.id, id) })
		p.sorted = slices.Insert(p.sorted, at, in)
	} else if in.participant.equal(&to) {
		in.modified, in.probed = to.modified, to.probed
		return
	}
	in.resized = in.resized || in.weight != to.weight
	in.participant, p.reviewAll = to, true
}

// removeInstance removes an instance. Its assignments pass to the instance heirID, if that exists.
func (p *planner) removeInstance(id, heirID string) {
	in, heir := p.instances[id], p.instances[heirID]
	if in == nil {
		return
	}
	delete(p.instances, id)
	p.sorted = slices.DeleteFunc(p.sorted, func(x *instance) bool { return x == in })
	for _, n := range slices.Clone(in.held.list) {
		p.edit(n, func(s *placement) {
			if m := s.move; m != nil && (m.to == in || m.from == in || m.donor == in) {
				s.move = nil
			}
			if heir != nil && s.copyOn(heir) == nil {
				s.copyOn(in).instance = heir
				heir.held.add(n)
			}
			if s.primary == in {
				s.promote(heir, reasonFailover)
			}
			p.dropCopy(n, in)
		})
	}
	p.reviewAll = true
}

// restore adopts the assignments that a previous coordinator stored for an instance. It must be
// called after setInstance for all instances. Deadlines start again.
func (p *planner) restore(id string, stored map[int]Assignment) {
	in := p.instances[id]
	for _, n := range slices.Sorted(maps.Keys(stored)) {
		a := stored[n]
		if n >= len(p.shards) || a.Role == "" {
			continue
		}
		p.hasAssigned = true
		p.edit(n, func(s *placement) {
			s.reason = cmp.Or(s.reason, reasonFailover)
			if in == nil {
				return
			}
			if s.copyOn(in) == nil {
				p.addCopy(n, in)
			}
			p.changes = append(p.changes, slot{id, n})
			from := p.instances[a.From]
			if a.Role == Primary && s.primary == nil {
				s.primary, s.reason = in, a.Reason
			} else if a.Becomes != "" && from != nil && from != in && s.move == nil {
				s.move = &move{from: from, to: in, role: a.Becomes, reason: a.Reason}
				if a.Becomes == Secondary {
					s.move.donor = from
				}
			}
		})
	}
}

// plan updates the assignments to account for the instance changes, progress and missed deadlines
// since the previous call.
func (p *planner) plan(now time.Time) {
	p.now = now
	p.receiveResponses()
	p.releaseCapacity()
	if !p.reviewAt.IsZero() && !now.Before(p.reviewAt) {
		p.reviewAll = true
	}
	if p.reviewAll {
		p.reviewAll, p.reviewAt, p.unbalanced, p.dirty = false, time.Time{}, true, shardSet{}
		p.assessInstances()
		if p.hasLimits() {
			p.allotCapacity()
		}
		for n := range p.shards {
			p.review(n)
		}
	}
	for _, n := range p.dirty.list {
		p.review(n)
	}
	p.dirty = shardSet{}
	for _, in := range p.sorted {
		in.arriving = false
		p.hasAssigned = p.hasAssigned || len(in.held.list) > 0
	}
	if p.unbalanced {
		p.balance()
		p.unbalanced = false
	}
}

// awaitsTime reports whether the time t is in the future. If so, all shards are reviewed at t.
func (p *planner) awaitsTime(t time.Time) bool {
	if !t.After(p.now) {
		return false
	}
	if p.reviewAt.IsZero() || t.Before(p.reviewAt) {
		p.reviewAt = t
	}
	return true
}

// edit changes the placement of shard n. All changes go through it, so that it can keep the
// instances' counts current and record the assignments that may have changed. While change runs,
// the counts exclude the shard.
func (p *planner) edit(n int, change func(*placement)) {
	s := &p.shards[n]
	var buffer [MaxSecondaries + 1 + maxExtraCopies]*instance
	before := buffer[:0]
	for _, c := range s.copies {
		before = append(before, c.instance)
	}
	primary, move, step := s.primary, s.move, s.handingOver()
	s.count(-1)
	change(s)
	s.count(1)
	if primary == s.primary && move == s.move && step == s.handingOver() &&
		slices.EqualFunc(before, s.copies,
			func(in *instance, c *shardCopy) bool { return in == c.instance }) {
		return
	}
	for _, c := range s.copies {
		before = append(before, c.instance)
	}
	for _, in := range before {
		p.changes = append(p.changes, slot{in.id, n})
	}
	p.unbalanced = true
}

// addCopy assigns shard n to an instance, and restarts the shard's stableTime. The copy may look
// loaded from the start, because the marker of a copy that was just dropped there remains until the
// instance has seen the drop.
func (p *planner) addCopy(n int, in *instance) *shardCopy {
	s := &p.shards[n]
	c := &shardCopy{instance: in}
	s.copies = append(s.copies, c)
	s.stableAt = time.Time{}
	in.held.add(n)
	return c
}

func (p *planner) dropCopy(n int, in *instance) {
	s := &p.shards[n]
	s.copies = slices.DeleteFunc(s.copies, func(c *shardCopy) bool { return c.instance == in })
	in.held.remove(n)
	in.dropped++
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

// assignment returns the current assignment of an instance that the planner knows.
func (p *planner) assignment(at slot) Assignment {
	in, s := p.instances[at.id], &p.shards[at.shard]
	switch m := s.move; {
	case s.primary == in:
		return Assignment{Role: Primary, Reason: s.reason}
	case m != nil && m.to == in:
		return Assignment{Role: Secondary, Reason: m.reason, Becomes: m.role, From: m.from.id}
	case s.copyOn(in) != nil:
		return Assignment{Role: Secondary}
	}
	return Assignment{}
}
