package eventual

import (
	"sync/atomic"
	"time"
)

const (
	// discoveryTimeout is how long a starting member searches for other members before it concludes
	// that it is the only one.
	discoveryTimeout = 5 * time.Second
	// completeAfter is how long a starting member waits to sync with all reachable members. After
	// that, a sync with any one member is enough.
	completeAfter = 10 * time.Second
)

// completeness tracks whether this member has finished its initial sync with the other members.
type completeness struct {
	triedAll atomic.Bool // every known address has been tried once
	done     atomic.Bool
}

// Complete reports whether this member has finished its initial sync: at some point since it
// started, it has held all records that the other members had. If some reachable members have not
// been synced after 10 seconds, a sync with any one member is enough. Once true, the result stays
// true. A member that finds no other members is complete after it has tried all known addresses, or
// after 5 seconds.
func (t *Tier) Complete() bool {
	if t.complete.done.Load() {
		return true
	}
	age := t.clock.Now().Sub(t.awake)
	others := t.gossip.reachable()
	had, missing := t.replicator.progress(others)
	done := missing == 0 || had > 0 && age > completeAfter
	if len(others) == 0 {
		done = t.complete.triedAll.Load() || age > discoveryTimeout
	}
	if done {
		t.complete.done.Store(true)
	}
	return done
}

// progress returns the number of members that this member has synced with, including any that have
// since left, and the number of the given members that it has not synced with.
func (s *replicator) progress(of []Member) (had, missing int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range of {
		if _, ok := s.synced[m.Name]; !ok {
			missing++
		}
	}
	return len(s.synced), missing
}
