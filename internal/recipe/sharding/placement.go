package sharding

import (
	"slices"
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

// placement is the plan for one shard.
type placement struct {
	copies   []*shardCopy // oldest first; includes the primary's
	primary  *instance
	reason   string    // why the primary was chosen
	deadline time.Time // when the primary must be ready; zero if it is, or cannot start yet
	stableAt time.Time // when it will have been secure for stableTime; zero unless it is secure
	move     *move
}

// shardCopy is the assignment of a shard to an instance, in either role.
type shardCopy struct {
	*instance
	surplus  bool      // it is dropped as soon as that is safe
	deadline time.Time // when it must be loaded; zero once it is
}

// move transfers a role. The target first loads the shard, while the source keeps its role. A move
// of the primary continues with a handover, which lasts until the target is ready.
type move struct {
	from, to *instance
	donor    *instance // its copy becomes surplus; nil if the move adds no copy
	role     Role
	reason   string
	handover bool
}

func (s *placement) copyOn(in *instance) *shardCopy {
	if i := slices.IndexFunc(s.copies, func(c *shardCopy) bool { return c.instance == in }); i >= 0 {
		return s.copies[i]
	}
	return nil
}

func (s *placement) handingOver() bool { return s.move != nil && s.move.handover }

func (s *placement) promote(in *instance, reason string) {
	s.primary, s.reason, s.deadline = in, reason, time.Time{}
}

// fits reports whether the instance can take a new copy of the shard without sharing a zone with
// another copy. Surplus copies and the donor's, which the new one would replace, do not count.
func (s *placement) fits(in, donor *instance) bool {
	return !slices.ContainsFunc(s.copies, func(c *shardCopy) bool {
		return c.instance == in || c.zone == in.zone && c.instance != donor && !c.surplus
	})
}

// count adds the shard to (sign 1) or subtracts it from (sign -1) the counts of its instances. They
// anticipate the completion of its move.
func (s *placement) count(sign int) {
	primary := s.primary
	if m := s.move; m != nil {
		if m.role == Primary {
			primary = m.to
		}
		if m.reason != reasonStalled { // repairs are not throttled
			m.from.moves += sign
			m.to.moves += sign
		}
	}
	if primary != nil {
		primary.primaries += sign
	}
	for _, c := range s.copies {
		if !c.surplus {
			c.copyCount += sign
		}
	}
}
