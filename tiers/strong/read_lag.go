package strong

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// lagMonitor decides whether this member is lagging: it reaches a quorum, but does not apply what
// the quorum commits, for example because its disk is stalled or it is receiving a snapshot. A
// member also lags if the quorum commits other entries but not its writes, as when it loses large
// packets.
//
// Its clients would stay connected without seeing any change, so a lagging member behaves as if it
// had no quorum. It enters read-only mode, which makes clients and agents fail over, and fails
// readiness. If the lag persists, it also stops renewing sessions. lagMonitor is safe for
// concurrent use.
type lagMonitor struct {
	limit   time.Duration // staleness from which the member lags
	opened  time.Time     // start of the member, from which staleness counts until it is known
	fresh   *freshness
	applied *watermark

	confirmed atomic.Uint64 // commit index of the latest successful ReadIndex round
	lagging   atomic.Bool   // written under mu

	mu  sync.Mutex
	due uint64 // value of confirmed at the previous check; guarded by mu

	overdue overdueWrite // owned by timeouts.run
	blocked atomic.Bool  // this member's writes do not reach the leader
}

// overdueWrite is the oldest forwarded write that has timed out.
type overdueWrite struct {
	result    *tiers.Pending
	applied   uint64    // the applied index when it timed out
	overtaken time.Time // when a later entry was applied, or zero
}

// recordOverdue must be called periodically with the forwarded writes that have timed out, oldest
// first. They count as blocked once the cluster has been working for the grace period without them.
func (l *lagMonitor) recordOverdue(writes []*tiers.Pending, grace time.Duration) {
	switch w := &l.overdue; {
	case len(writes) == 0:
		*w = overdueWrite{}
	case writes[0] != w.result, l.staleness() > l.limit/2:
		*w = overdueWrite{result: writes[0], applied: l.applied.load()}
	case w.overtaken.IsZero() && l.applied.load() > w.applied:
		w.overtaken = time.Now()
	}
	l.blocked.Store(!l.overdue.overtaken.IsZero() && time.Since(l.overdue.overtaken) > grace)
}

// staleness returns an upper bound on the age of the local tree.
func (l *lagMonitor) staleness() time.Duration {
	if age, known := l.fresh.age(); known {
		return age
	}
	return time.Since(l.opened)
}

// check updates the state and reports whether the member lags. It must be called periodically, with
// whether a ReadIndex round has succeeded since the previous call. A member starts to lag only if
// it has had a whole period to apply an index, because every member is stale for a moment after a
// quorum outage. An unhealthy disk also counts as the cause of staleness, because it can keep the
// member from learning of a new leader.
func (l *lagMonitor) check(hasQuorum, diskUnhealthy bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	behind := diskUnhealthy || hasQuorum && l.applied.load() < l.due
	if behind && l.staleness() > l.limit || l.blocked.Load() {
		l.lagging.Store(true)
	}
	l.due = l.confirmed.Load()
	return l.lagging.Load()
}

// advanced is called when the staleness has decreased, and reports whether the member still lags.
// It must catch up to half the limit, so that the state does not flap.
func (l *lagMonitor) advanced() bool {
	if !l.lagging.Load() {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.staleness() < l.limit/2 && !l.blocked.Load() {
		l.lagging.Store(false)
	}
	return l.lagging.Load()
}

// maxLagFactor is the multiple of the limit from which a member stops renewing sessions.
const maxLagFactor = 3

// abandonsSessions reports whether the member lags so far that it must stop renewing its sessions.
// Clients that cannot fail over receive no events, and would otherwise block a lock queue
// indefinitely. The threshold is higher than that of read-only mode, so that a disk that is only
// slow expires no session.
func (l *lagMonitor) abandonsSessions() bool {
	return l.lagging.Load() && l.staleness() > maxLagFactor*l.limit
}

// err describes the lag, or returns nil if the member does not lag.
func (l *lagMonitor) err() error {
	if !l.lagging.Load() {
		return nil
	}
	if l.blocked.Load() {
		return errors.New("this member is lagging: its writes do not reach the leader; check its link and the network's MTU")
	}
	return fmt.Errorf("this member is lagging: it has applied log entry %d of at least %d, and was last up to date %v ago",
		l.applied.load(), l.confirmed.Load(), l.staleness().Round(time.Second))
}

// CatchUpErr returns nil if this member is up to date, and otherwise the reason why not. After its
// start, a member must catch up with the leader and compare its checksum with the reachable
// members.
//
// Later, it lags if it reaches a quorum, but its tree falls more than Config.Patience behind. It is
// then in read-only mode until it has caught up. At three times that lag, it stops renewing
// sessions. The loss of the quorum is not an error.
func (t *Tier) CatchUpErr() error {
	if _, known := t.fresh.age(); !known {
		return errors.New("catching up with the cluster")
	}
	select {
	case <-t.checksums.checked:
		return t.lag.err()
	default:
		return errors.New("comparing this member's replica with those of the other members")
	}
}
