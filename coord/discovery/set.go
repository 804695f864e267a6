package discovery

import (
	"iter"
	"sync/atomic"
	"time"
)

// Rule says what a [Set] consists of.
type Rule uint8

const (
	// Live means that the set consists of the registered instances.
	Live Rule = iota
	// KeptLost means that mass-loss protection is active. Most instances, or all ready ones, were
	// lost to session expiry or an unreachable member, which suggests a fault of the
	// infrastructure. They stay in the set as Unreachable and are still ready. The same holds for
	// registered instances if all of them fail the check of [Confirm].
	//
	// A failed health check, a delete, a closed session and a drain never trigger the protection.
	KeptLost
	// KeptCut means that the watcher may be missing changes: it cannot reach the cluster or read
	// the service, or its member has no quorum. The set is the last known one, or is empty if the
	// service fails closed.
	KeptCut
)

func (r Rule) String() string {
	switch r {
	case Live:
		return "live"
	case KeptLost:
		return "kept: most of it vanished at once"
	case KeptCut:
		return "kept: cut off from the cluster"
	}
	return "unknown"
}

// Set is a service at one moment, as its callers should see it. It does not change, and its methods
// may be called concurrently. The instances in it are shared: they must not be changed.
type Set struct {
	all    *pool // everybody
	ready  *pool // who gets calls
	near   *pool // those of ready in the caller's own zone
	local  uint32
	choice *choice

	rule  Rule
	since time.Time
	err   error

	number     uint64 // see Number
	failClosed bool
	list       atomic.Pointer[[]Instance] // for Watcher.Instances; nil until needed
	over       chan struct{}              // closed when another set follows, or none will
}

// Len is the number of instances.
func (s *Set) Len() int { return s.all.count }

// Ready yields the instances from which [Set.Pick] chooses, sorted by ID.
func (s *Set) Ready() iter.Seq[*Instance] { return s.ready.each }

// FailClosed reports whether the service's policy is fail-closed. Such a service never retains lost
// instances, and its set is empty under the rule [KeptCut].
func (s *Set) FailClosed() bool { return s.failClosed }

// Get returns the instance of that id; nil if there is none.
func (s *Set) Get(id string) *Instance { return s.all.get(id) }

// All yields the instances, sorted by id.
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

// Number tells the sets of one [Watcher] apart: later ones have higher numbers. Those of another
// Watcher, also after a restart, are hardly ever the same. It is less than 2⁵³, so that it is exact
// in JSON.
func (s *Set) Number() uint64 { return s.number }

// Rule says whether the set is what is registered now, or was kept from before.
func (s *Set) Rule() Rule { return s.rule }

// Since is when Rule began; zero for Live.
func (s *Set) Since() time.Time { return s.since }

// Err says why the set was kept; nil for Live.
func (s *Set) Err() error { return s.err }

// instances lists what is registered.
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

// Change is what makes one [Set] another.
type Change struct {
	Set     *Set        // after the change
	Added   []*Instance // each sorted by id
	Updated []*Instance // as they are now
	Removed []*Instance // as they were
}

// changeOf compares two sets.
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

// NewSet returns a set of these instances, for programs that learn of them in another way than by a
// [Watcher]: some of its instances, for example. Their IDs must be unique. KeepLost means nothing
// here.
func NewSet(all []Instance, opts ...Option) *Set {
	b := newBook(optionsOf(opts), "a set")
	b.begin()
	for _, i := range all {
		if i.Weight == 0 {
			i.Weight = 1
		}
		b.learn(i.ID, &i, nil, i.Since)
	}
	return b.next()
}
