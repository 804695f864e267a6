package outlier

import (
	"iter"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	// maxPicks is how many load-balanced picks are tried for a suitable instance before all
	// instances are searched.
	maxPicks = 16
	// maxReplacedInZone is how many ejected instances one instance replaces before requests spill
	// over to other zones.
	maxReplacedInZone = 2
)

// Set is a *discovery.Set, and I is discovery.Instance. That package imports this one.
type Set[I any] interface {
	Pick() (*I, error)
	Ready() iter.Seq[*I]
}

// Pick chooses a ready instance that satisfies accept, and starts tracking a request to it. It
// returns nil if none is acceptable. The given functions must not use t.
//
// endless is set for a request whose outcome may never be known. It can use an instance whose
// ejection has expired, but does not become its trial request, which would exclude all others.
func Pick[I any](
	t *Tracker, set Set[I], describe func(*I) Endpoint, accept func(*I) bool, endless bool,
) (*I, *Attempt) {
	first, err := set.Pick()
	if err != nil {
		return nil, nil
	}
	// Choosing under the lock ensures that a recovering host gets only one trial request at a time.
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	i := first
	if !accept(i) || t.isEjected(describe(i), now) {
		s := search[I]{tracker: t, set: set, describe: describe, accept: accept, now: now}
		if i = s.choose(first, endless); i == nil {
			return nil, nil
		}
	}
	return i, t.begin(describe(i), now, endless)
}

// keepsRequest reports whether the ejected host h gets a request instead of its replacement r,
// because r is at least as busy and has done no better. r is nil if it has not been used recently.
// several is set if load balancing picked more than one ejected host before r.
//
// Comparing only the requests in flight would keep sending some to a host that really is silent.
func (h *host) keepsRequest(r *host, several bool) bool {
	if r == nil || r.waiting < h.waiting {
		return false
	}
	// The replacement has had the same fault since h was last tried, so the cause may be shared, or
	// the ejection has overloaded it. Each such fault costs at most one request to h.
	if r.lastFault[h.cause] >= h.tried {
		return true
	}

	// Otherwise, h is used only while the requests of several silent hosts pile up at r.
	if h.cause == noConnection || !several || r.waiting == h.waiting {
		return false
	}
	if r.responded < h.failed {
		return true // r has not responded either, as with long polls
	}
	// If no host responded while h was silent, r may just have missed a shared stall. One request
	// settles that.
	return !h.singledOut && h.waiting == 0
}

// search finds the instance for a request whose first pick is ejected or unacceptable. Its user
// must hold tracker.mu.
type search[I any] struct {
	tracker  *Tracker
	set      Set[I]
	describe func(*I) Endpoint
	accept   func(*I) bool
	now      time.Time
}

// choose returns the instance for the request, or nil if none is acceptable.
func (s *search[I]) choose(first *I, endless bool) *I {
	// All ejected picks are candidates. With round robin, the first is the same every time: the
	// successor of the previous replacement.
	ejected := make([]*I, 0, maxPicks+1)
	replacement := s.pickBalanced(first, func(i *I) bool {
		healthy := s.isHealthy(i)
		if !healthy && s.accept(i) {
			ejected = append(ejected, i)
		}
		return healthy
	})
	if replacement == nil {
		replacement = s.pickAny(s.isHealthy)
	} else if s.overloadsZone(replacement, ejected) {
		// Another instance of the same zone already gets its share from load balancing.
		if i := s.pickAny(s.isHealthy); s.describe(i).Zone != s.describe(replacement).Zone {
			replacement = i
		}
	}
	if replacement == nil {
		// The search has advanced round robin by maxPicks+1 steps, a prime. In a service with a
		// multiple of that size, most instances would never be the first pick.
		if len(ejected) > maxPicks && !slices.Contains(ejected[1:], first) {
			first = ejected[rand.N(len(ejected))]
		}
		return s.pickLastResort(first)
	}
	if endless {
		return replacement // the request might wait forever at a silent host
	}

	hosts := s.tracker.hosts
	r := hosts[s.describe(replacement).Addr]
	several := slices.ContainsFunc(ejected, func(i *I) bool { return i != ejected[0] })
	for _, i := range ejected {
		if hosts[s.describe(i).Addr].keepsRequest(r, several) {
			return i
		}
	}
	return replacement
}

func (s *search[I]) isHealthy(i *I) bool {
	return s.accept(i) && !s.tracker.isEjected(s.describe(i), s.now)
}

// overloadsZone reports whether load balancing appears to prefer a zone that is mostly ejected.
func (s *search[I]) overloadsZone(replacement *I, ejected []*I) bool {
	zone := s.describe(replacement).Zone
	return zone != "" && len(ejected) > maxReplacedInZone &&
		!slices.ContainsFunc(ejected, func(i *I) bool { return s.describe(i).Zone != zone })
}

// pickLastResort chooses an instance when all acceptable ones are ejected. It ignores their faults,
// because an instance that is never tried cannot show that it has recovered.
func (s *search[I]) pickLastResort(first *I) *I {
	if i := s.pickBalanced(first, s.accept); i != nil {
		return i
	}
	return s.pickAny(s.accept)
}

// pickBalanced returns the earliest suitable instance among first and the next picks, or nil. Load
// balancing may never pick one, for example if it prefers a zone that is down.
func (s *search[I]) pickBalanced(first *I, suitable func(*I) bool) *I {
	if suitable(first) {
		return first
	}
	for range maxPicks {
		if i, err := s.set.Pick(); err == nil && suitable(i) {
			return i
		}
	}
	return nil
}

// pickAny chooses a suitable instance at random, by weight. It returns nil if there is none.
func (s *search[I]) pickAny(suitable func(*I) bool) *I {
	var chosen *I
	var total float64
	for i := range s.set.Ready() {
		if !suitable(i) {
			continue
		}
		weight := s.describe(i).Weight
		total += weight
		if chosen == nil || rand.Float64()*total < weight {
			chosen = i
		}
	}
	return chosen
}
