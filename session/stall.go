package session

import (
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/cleanup"
	"github.com/strata-coord/strata/tiers"
)

// minStall is the shortest stall of its writes for which a session ends itself.
const minStall = 30 * time.Second

var errWritesStalled = fmt.Errorf("%w: the session gave up because a released lock could not be deleted: its heartbeats reach the cluster, but its writes do not; check the link and the network's MTU", tiers.ErrSessionExpired)

// blocksReleasedLock reports whether the session must end so that a lock can pass to the next
// contender. If heartbeats arrive but writes do not, nothing else would ever delete its znode.
//
// That also ends the session's other locks and registrations, so all of these must hold:
//
//   - A quorum renews the session. Otherwise it expires anyway.
//   - The deletion of a lock's znode has been pending for the session timeout and for minStall.
//   - The writes have been stalled for just as long.
func (s *Session) blocksReleasedLock(now Standing) bool {
	pending := cleanup.ReleasePendingFor(s)
	if pending == 0 || s.stall == nil {
		return false
	}
	stalled := min(pending, s.stall.WritesStalledFor())
	return stalled >= max(s.lease.Timeout, minStall) && !now.Renewed.IsZero() && !now.Late
}
