package eventual

import (
	"sync/atomic"
	"time"
)

const (
	// lookFor is how long a member that starts looks for others, at most, before it counts as
	// alone.
	lookFor = 5 * time.Second
	// completeAfter is how long it waits for each of them, once it has the records of one.
	completeAfter = 10 * time.Second
)

// completeness is whether a member has had the others' records since its start.
type completeness struct {
	looked atomic.Bool // all known addresses were tried once
	done   atomic.Bool
}

// Complete tells that this member has had, at one moment since its start, all records that the
// other members then had. Once it is true, it stays true. A member alone is complete; one that has
// only just started first looks for others.
func (t *Tier) Complete() bool {
	if t.complete.done.Load() {
		return true
	}
	age := t.clock.Now().Sub(t.awake)
	others := t.gossip.reachable()
	had, missing := t.spread.progress(others)
	done := missing == 0 || had > 0 && age > completeAfter
	if len(others) == 0 {
		done = t.complete.looked.Load() || age > lookFor
	}
	if done {
		t.complete.done.Store(true)
	}
	return done
}

// progress counts the members whose records this one has fetched, including members that have
// since left, and the given members whose records it has not fetched.
func (s *spread) progress(of []Member) (had, missing int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range of {
		if _, ok := s.synced[m.Name]; !ok {
			missing++
		}
	}
	return len(s.synced), missing
}
