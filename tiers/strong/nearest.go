package strong

import (
	"sync"
	"time"
)

// nearest is how far away the majority is: the shortest of the read rounds of the last half minute
// in which there were any. Its methods may be called concurrently.
type quorumRTT struct {
	mu    sync.Mutex
	took  [2]time.Duration // the shortest of this quarter minute and of the one before; 0: none
	since time.Time        // when took[0] began
}

func (n *quorumRTT) observe(begun, now time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if now.Sub(n.since) > rttWindow {
		n.took, n.since = [2]time.Duration{0, n.took[0]}, now
	}
	if took := now.Sub(begun); n.took[0] == 0 || took < n.took[0] {
		n.took[0] = took
	}
}

// get returns it; 0: it is not known.
func (n *quorumRTT) get() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.took[1] == 0 {
		return n.took[0]
	}
	return min(n.took[0], n.took[1])
}
