package sharding

import (
	"cmp"
	"maps"
	"math/bits"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// participant describes an instance to the planner.
type participant struct {
	zone                              string     // empty if it has none
	joined                            tiers.Zxid // orders the instances by age
	weight, maxMoves                  int
	maxCopies                         int // see Record
	prepare                           time.Duration
	stalled, unloadable               []int // see Record
	unstablePrimaries, unstableCopies []int // see Record
	excused                           Excuses
	heldUntil                         time.Time // rebalancing gives it no primaries until then; see history
	flapping                          bool      // heldUntil is due to a crash loop
	crashing                          bool      // its processes keep crashing, so it fails as a primary
	stateful                          bool      // see Record
	retiring                          bool      // it has no weight on request, as opposed to temporarily
	unhealthy                         bool      // it cannot be a primary
	absent                            bool      // it has no session, but its copies are reserved
	suspect                           bool      // it has a session, but has probably crashed

	modified tiers.Zxid // the latest write of its registration
	probed   string     // the latest probe to which it has responded
}

// equal reports whether a and b lead to the same placement. It ignores modified and probed.
func (a *participant) equal(b *participant) bool {
	return a.weight == b.weight && a.maxMoves == b.maxMoves && a.prepare == b.prepare &&
		a.unhealthy == b.unhealthy && a.absent == b.absent && a.suspect == b.suspect &&
		slices.Equal(a.stalled, b.stalled) && slices.Equal(a.unloadable, b.unloadable) &&
		slices.Equal(a.unstablePrimaries, b.unstablePrimaries) &&
		slices.Equal(a.unstableCopies, b.unstableCopies) && a.excused.equal(b.excused) &&
		a.heldUntil.Equal(b.heldUntil) && a.flapping == b.flapping && a.retiring == b.retiring &&
		a.crashing == b.crashing
}

// instance is the planner's state for a participant.
type instance struct {
	participant
	confirmation
	id, zone string
	seed     uint64 // breaks ties
	held     shardSet
	dropped  int // copies that the current plan has removed from held

	// These counts anticipate the completion of all moves; see placement.count.
	primaries int
	copyCount int // copies in either role
	moves     int // throttled moves in which it takes part

	share       float64 // its fair number of primaries
	floor, ceil int     // share, rounded
	fairSize    float64 // its fair number of copies

	arriving    bool      // the copies that it brought along have not been adopted yet
	resized     bool      // its weight has changed since the previous plan
	balancedAt  time.Time // rebalancing leaves it alone until then
	replacement bool      // it awaited filling while another instance was draining

	overdue map[taskKey]time.Time // deadlines that the planner saw it miss, and when each is forgiven
	// The planner avoids an instance that is to blame for a missed deadline; see blame.go.
	avoidPrimaries, avoidCopies bool
}

func (in *instance) draining() bool { return in.weight == 0 }
func (in *instance) canMove() bool  { return in.moves < in.maxMoves }
func (in *instance) canLead() bool  { return !in.absent && !in.unhealthy }

// available reports whether the instance can be given a copy in a repair.
func (in *instance) available() bool { return !in.draining() && !in.absent && !in.suspect }

// accepts reports whether the instance can be the target of a planned move of a role.
func (in *instance) accepts(role Role) bool {
	return in.available() && !in.avoidCopies && (role != Primary || !in.avoidPrimaries)
}

func (in *instance) excessPrimaries() float64 { return float64(in.primaries) - in.share }
func (in *instance) excessCopies() float64    { return float64(in.copyCount) - in.fairSize }

// reported returns the shards for which the instance reports a missed deadline in a role.
func (in *instance) reported(role Role) []int {
	if role == Primary {
		return in.stalled
	}
	return in.unloadable
}

// failed reports whether the instance has recently missed the deadline to load shard n (Secondary)
// or to become its ready primary (Primary). A crashing instance cannot report that itself.
func (in *instance) failed(n int, role Role) bool {
	_, overdue := in.overdue[taskKey{n, role}]
	return overdue || contains(in.reported(role), n) || role == Primary && in.crashing
}

// unstable reports whether the instance's callback for a role has recently failed after calling
// ready, and has not been ready for long since.
func (in *instance) unstable(n int, role Role) bool {
	if role == Primary {
		return in.crashing || contains(in.unstablePrimaries, n)
	}
	return contains(in.unstableCopies, n)
}

func contains(sorted []int, n int) bool {
	_, found := slices.BinarySearch(sorted, n)
	return found
}

// rank returns a pseudo-random tie-breaker for placing shard n on the instance. It differs for each
// shard, so that the secondaries of one instance's shards are spread over many other instances.
func (in *instance) rank(n int) uint64 {
	hi, lo := bits.Mul64(in.seed^uint64(n)*0x9e3779b97f4a7c15, 0xd6e8feb86659fd93)
	return hi ^ lo
}

// assessInstances derives each instance's shares and penalties from the whole group.
func (p *planner) assessInstances() {
	zones := make(map[string]bool)
	for _, in := range p.sorted {
		if !in.draining() {
			zones[in.zone] = true
		}
		if in.resized && p.hasAssigned {
			in.balancedAt, p.settledAt = p.now.Add(arrivalDelay), p.now.Add(evenOutDelay)
		}
		in.resized = false
		maps.DeleteFunc(in.overdue,
			func(_ taskKey, until time.Time) bool { return !p.awaitsTime(until) })
	}
	p.assignShares(min(p.spec.Secondaries+1, len(zones)))
	stalled, unloadable := p.failures(Primary), p.failures(Secondary)
	sharedStalls, sharedLoads := countFailures(stalled), countFailures(unloadable)
	for _, in := range p.sorted {
		in.avoidPrimaries = sharedStalls.blames(stalled[in.id], in.excused.Primaries)
		in.avoidCopies = sharedLoads.blames(unloadable[in.id], in.excused.Copies)
	}
}

// failures returns, by instance ID, the shards for which failed reports true.
func (p *planner) failures(role Role) map[string][]int {
	all := make(map[string][]int)
	for _, in := range p.sorted {
		shards := slices.Clone(in.reported(role))
		for key := range in.overdue {
			if key.role == role {
				shards = append(shards, key.shard)
			}
		}
		slices.Sort(shards)
		all[in.id] = slices.Compact(shards)
	}
	return all
}

// pick returns the acceptable instance that comes first in the given order, or nil. Ties are broken
// differently for each shard n.
func pick(
	n int, among []*instance, acceptable func(*instance) bool, order func(a, b *instance) int,
) (best *instance) {
	for _, in := range among {
		if acceptable(in) &&
			(best == nil || cmp.Or(order(in, best), cmp.Compare(in.rank(n), best.rank(n))) < 0) {
			best = in
		}
	}
	return best
}

func byPrimaries(a, b *instance) int { return cmp.Compare(a.excessPrimaries(), b.excessPrimaries()) }
func byCopies(a, b *instance) int    { return cmp.Compare(a.excessCopies(), b.excessCopies()) }

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}
