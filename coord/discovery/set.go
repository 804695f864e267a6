package discovery

import (
	"iter"
	"sync/atomic"
	"time"
)

// Rule indicates whether a [Set] holds the currently registered instances, or the last known ones
// because of a failure.
type Rule uint8

const (
	// Live means that the set consists of the registered instances.
	Live Rule = iota
	// KeptLost means that the set uses Unreachable instances as a last resort, because the last
	// ready instances were lost: their sessions expired, or their member became unreachable. It
	// keeps those lost in the final 30 seconds, until an instance registers or changes. A failed
	// health check, a delete, a closed session and a drain never have this effect. See also
	// [KeepLost]. Registered instances are a last resort too, if all fail the check of [Confirm].
	KeptLost
	// KeptCut means that the watcher may be missing changes: it cannot reach the cluster or read
	// the service, or its member has no quorum. The set holds the last known instances, or none if
	// the service's policy is fail-closed.
	KeptCut
)

func (r Rule) String() string {
	switch r {
	case Live:
		return "live"
	case KeptLost:
		return "kept: unreachable instances are in use"
	case KeptCut:
		return "kept: partitioned from the cluster"
	}
	return "unknown"
}

// Set is an immutable snapshot of a service's instances, as its callers should use them. It is safe
// for concurrent use. Its instances are shared and must not be modified.
type Set struct {
	all    *pool // every instance
	ready  *pool // the instances that receive requests
	near   *pool // the ready instances in the caller's zone
	local  uint32
	choice *choice

	rule  Rule
	since time.Time
	err   error

	number     uint64 // see Number
	failClosed bool
	list       atomic.Pointer[[]Instance] // lazily built result of Watcher.Instances
	over       chan struct{}              // closed when the set is superseded or the watcher closes
}

// Len returns the number of instances, including those that are not ready.
func (s *Set) Len() int { return s.all.count }

// Ready yields the instances from which [Set.Pick] chooses, sorted by ID.
func (s *Set) Ready() iter.Seq[*Instance] { return s.ready.each }

// FailClosed reports whether the service's policy is to return no instances rather than possibly
// dead ones. Such a service never keeps instances that have disappeared, and its set is empty while
// the watcher may be missing changes ([KeptCut]).
func (s *Set) FailClosed() bool { return s.failClosed }

// Get returns the instance with the given ID, or nil if there is none.
func (s *Set) Get(id string) *Instance { return s.all.get(id) }

// All yields all instances, sorted by ID.
func (s *Set) All() iter.Seq[*Instance] { return s.all.each }

func (p *pool) each(yield func(*Instance) bool) {
	for _, l := range p.leaves {
		for _, i := range l.all {
			if !yield(i) {
				return
			}
		}
	}
}

// Number returns the set's version, which increases with each set of a [Watcher]. Different
// Watchers, including one created after a restart, are unlikely to use the same numbers. The number
// is below 2⁵³, so JSON represents it exactly.
func (s *Set) Number() uint64 { return s.number }

// Rule reports whether the set holds the currently registered instances, or the last known ones
// because of a failure.
func (s *Set) Rule() Rule { return s.rule }

// Since returns when the set's current [Rule] took effect, that is, since when it has held last
// known instances. It returns the zero time if the set is [Live].
func (s *Set) Since() time.Time { return s.since }

// Err returns the reason why the set holds last known instances instead of the registered ones, or
// nil if the set is [Live].
func (s *Set) Err() error { return s.err }

// instances returns the registered instances. It omits retained ones.
func (s *Set) instances() []Instance {
	if list := s.list.Load(); list != nil {
		return *list
	}
	list := make([]Instance, 0, s.all.count)
	for i := range s.all.each {
		if !i.lost {
			list = append(list, *i)
		}
	}
	s.list.Store(&list)
	return list
}

// Change is the difference between two sets of a service. Each list is sorted by ID.
type Change struct {
	Set     *Set        // the set after the change
	Added   []*Instance // new instances
	Updated []*Instance // modified instances, in their new state
	Removed []*Instance // removed instances, in their last state
}

// changeOf computes the difference between two sets.
func changeOf(was, is *Set) Change {
	c := Change{Set: is}
	compare(was.all, is.all, func(was, is *Instance) {
		switch {
		case was == nil:
			c.Added = append(c.Added, is)
		case is == nil:
			c.Removed = append(c.Removed, was)
		default:
			c.Updated = append(c.Updated, is)
		}
	})
	return c
}

// NewSet returns a Set of the given instances, whose IDs must be unique. Use it to load-balance
// over instances that do not come directly from a [Watcher], such as a filtered subset. Only
// the options [PickBy] and [InZone] have an effect.
func NewSet(all []Instance, opts ...Option) *Set {
	o := optionsOf(opts)
	b := newSetBuilder(options{balance: o.balance, zone: o.zone}, "a set")
	b.begin()
	for _, i := range all {
		if i.Weight == 0 {
			i.Weight = 1
		}
		b.learn(i.ID, &i, nil, i.Since)
	}
	return b.next()
}
