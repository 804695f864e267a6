// Package lease implements the rule that all session holders share: a session that owns an
// ephemeral znode in the replicated tree must not appear healthy past the deadline that a quorum
// last confirmed, and missing information never extends that deadline. See ADR 35.
//
// A deadline is a result of tiers.SafeSessions.SafeUntil. It is zero if the session is known to own
// nothing in the replicated tree, [Unknown] if that cannot be determined, and otherwise the time
// before which the cluster will not expire the session.
package lease

import (
	"time"

	"github.com/strata-coord/strata/internal/sleepclock"
)

// Unknown returns the lease deadline for a session that may or may not own ephemeral znodes. It is
// in the distant past, so a caller that does not check for it treats the session as unsafe.
func Unknown() time.Time { return time.Unix(1, 0) }

// IsUnknown reports whether deadline is [Unknown].
func IsUnknown(deadline time.Time) bool { return deadline.Equal(Unknown()) }

// Unconfirmed returns the lease deadline for a session that owns ephemeral znodes, but has no
// heartbeat that a quorum is known to have confirmed. It is in the distant past.
func Unconfirmed() time.Time { return time.Unix(24*60*60, 0) }

// Margin returns how long before a session's lease runs out its client is notified, so that the
// client has time to react.
func Margin(timeout time.Duration) time.Duration { return max(timeout/10, 100*time.Millisecond) }

// Tracker follows the time until which one session is certain to be alive, allowing for machine
// suspends. It is not safe for concurrent use.
type Tracker struct {
	deadline time.Time // the latest report other than Unknown

	// clock measures how long the machine was suspended. Go's monotonic clock stops during a
	// suspend, but the session's timeout keeps running in the cluster.
	clock *sleepclock.Clock
	slept time.Duration // total sleep at the latest update
	woke  time.Time     // when sleep was last detected
	debt  time.Duration // sleep that counts against renewals sent before woke
}

// NewTracker returns a Tracker that starts from the given deadline, which is zero for a new
// session.
func NewTracker(clock *sleepclock.Clock, deadline time.Time) Tracker {
	return Tracker{deadline: deadline, clock: clock, slept: clock.Slept()}
}

// Update records a deadline that the session table reported and returns the deadline in force,
// reduced by any time that the machine has slept since the renewal. [Unknown] leaves the previous
// deadline in force.
func (t *Tracker) Update(reported time.Time, timeout time.Duration) time.Time {
	if !IsUnknown(reported) {
		t.deadline = reported
	}
	if IsUnknown(t.deadline) {
		return t.deadline
	}
	renewed := t.deadline.Add(-timeout)
	if slept := t.clock.Slept(); slept > t.slept {
		if t.deadline.IsZero() || renewed.After(t.woke) {
			t.debt = 0
		}
		t.debt += slept - t.slept
		t.slept, t.woke = slept, time.Now()
	}
	if t.deadline.IsZero() || renewed.After(t.woke) {
		return t.deadline
	}
	return t.deadline.Add(-t.debt)
}
