package strong

import (
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers/strong/internal/window"
)

// quorumRTT estimates the round-trip time to a quorum as the shortest ReadIndex round in the last
// 30 seconds of activity. It is safe for concurrent use.
type quorumRTT struct {
	mu    sync.Mutex
	took  [2]time.Duration // minimum in the current and previous window; 0 if none
	since time.Time        // start of the window of took[0]
}

func (n *quorumRTT) observe(begun, now time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if now.Sub(n.since) > window.Length {
		n.took, n.since = [2]time.Duration{0, n.took[0]}, now
	}
	if took := now.Sub(begun); n.took[0] == 0 || took < n.took[0] {
		n.took[0] = took
	}
}

// get returns the estimated round-trip time to a quorum, or 0 if it is unknown.
func (n *quorumRTT) get() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.took[1] == 0 {
		return n.took[0]
	}
	return min(n.took[0], n.took[1])
}
