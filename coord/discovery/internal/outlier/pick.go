package outlier

import (
	"iter"
	"math/rand/v2"
	"time"
)

// maxPicks is how many load-balanced picks are tried for a suitable instance before all instances
// are searched.
const maxPicks = 16

// Set is a *discovery.Set, and I is discovery.Instance. That package imports this one.
type Set[I any] interface {
	Pick() (*I, error)
	Ready() iter.Seq[*I]
}

// Pick chooses a ready instance that satisfies accept, and starts tracking a request to it. It
// chooses an ejected instance only if all acceptable ones are ejected, and returns nil if none is
// acceptable. The given functions must not use t.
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
	healthy := func(i *I) bool { return accept(i) && !t.isEjected(describe(i), now) }
	for _, suitable := range []func(*I) bool{healthy, accept} {
		i := first
		if !suitable(i) {
			i = pickMatching(set, describe, suitable)
		}
		if i != nil {
			return i, t.begin(describe(i), now, endless)
		}
	}
	return nil, nil
}

// pickMatching returns a ready instance that satisfies accept, or nil if there is none.
func pickMatching[I any](set Set[I], describe func(*I) Endpoint, accept func(*I) bool) *I {
	for range maxPicks {
		if i, err := set.Pick(); err == nil && accept(i) {
			return i
		}
	}
	// Load balancing may never pick a suitable instance, for example if it prefers a zone that is
	// down. Choose one at random, by weight.
	var chosen *I
	var total float64
	for i := range set.Ready() {
		if !accept(i) {
			continue
		}
		weight := describe(i).Weight
		total += weight
		if chosen == nil || rand.Float64()*total < weight {
			chosen = i
		}
	}
	return chosen
}
