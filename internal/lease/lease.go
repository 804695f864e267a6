// Package lease implements the rule that all session holders share: a session that owns an
// ephemeral znode in the replicated tree must not appear healthy past the deadline that a quorum
// last confirmed, and missing information never extends that deadline. See
// docs/internals/sessions.md.
//
// A deadline is a result of tiers.SafeSessions.SafeUntil. It is zero if the session is known to own
// nothing in the replicated tree, [Unknown] if that cannot be determined, and otherwise the time
// before which the cluster will not expire the session.
//
// A deadline flows from the member to the client through three state machines. They have no clock,
// I/O or locks: callers pass in the time and serialize their calls.
//
//   - [Host], on the member that hosts the session, derives it from confirmed heartbeats.
//   - [Proxy], on an agent, merges the reports of members.
//   - [Holder] decides whether a Go session is still safe, and [Gate] whether a ZooKeeper client
//     may be sent a frame.
//
// Without a quorum, a member's [Checkpoint] or an agent's [Ledger] supplies the deadline with which
// a reconnecting client resumes. A Go holder finally learns of its loss through a context from
// package leasectx.
package lease

import "time"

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
