package tiers

import (
	"context"
	"time"
)

// Lease is a client's handle to a session. The client that currently has the session attached is
// called its holder.
type Lease struct {
	ID SessionID
	// Password authenticates the holder to any member. A valid password does not imply that the
	// session is still alive.
	Password [16]byte
	Timeout  time.Duration // the negotiated session timeout
	// Grip changes each time the session is attached. It distinguishes the current holder's Lease
	// from those of previous holders.
	Grip uint64
	// Pipeline orders this holder's writes; see [Txn.Pipeline]. A session table may leave it nil.
	Pipeline *Pipeline
	// HungUp may be set for [Sessions.Detach]. It means that the client itself closed a working
	// connection, as happens when its process exits. Without a quorum, only such a session's
	// ephemeral znodes on eventual routes are hidden after its timeout.
	HungUp bool
}

// Sessions is the session table of a member or agent, as used by protocol servers and by recipes
// such as locks. Its methods are safe for concurrent use.
//
// Opening a session is a local operation that needs no quorum write. The table transparently opens
// the session in a tier before the session creates its first ephemeral znode there.
//
// Open and Attach take a callback, cut, that is called once when the holder loses the session. Its
// argument is ErrSessionExpired if the session expired or another holder closed it, or
// ErrSessionMoved if another connection or member took it over. The callback must not block. It is
// called without locks held, never from within Open or Attach, and never after the holder's own
// Close or Detach.
type Sessions interface {
	// Open starts a session on this member. The timeout is clamped to the configured range. Open
	// can fail with ErrUnavailable or ErrClosed. On an agent, rate limits can delay it by up to
	// [MaxThrottleDelay], after which it fails with a *[LimitedError].
	Open(ctx context.Context, timeout time.Duration, cut func(error)) (Lease, error)

	// Attach transfers an existing session to a new holder. If the password is correct, the cut
	// callback of any current holder on this member is called first. Attach can fail with
	// ErrBadPassword, ErrSessionExpired or ErrClosed. It returns ErrUnavailable if this member
	// cannot currently determine whether the session is alive; the client should then try another
	// member.
	Attach(ctx context.Context, id SessionID, password []byte, timeout time.Duration,
		cut func(error)) (Lease, error)

	// Touch records activity from the session's client, which postpones expiry. It is cheap enough
	// to call for every frame received.
	Touch(id SessionID)

	// Detach records that the holder has disconnected without closing the session. The session
	// stays alive until its timeout elapses. Detach does nothing if another holder has attached
	// since.
	Detach(l Lease)

	// Close closes the session. The result completes once the session's ephemeral znodes have been
	// deleted from every tier, and members that have a quorum refuse to resume it. It fails with
	// ErrSessionMoved if another holder has attached since, and can also fail with ErrUnavailable
	// or ErrClosed.
	//
	// Without a quorum, Close may instead complete with a negative zxid. The session has then ended
	// for this holder, but other members may resume it until they learn of the close.
	Close(ctx context.Context, l Lease) *Pending
}

// SafeSessions is a session table that can report the earliest time at which a session could
// expire. A lock holder needs this to stop work before its lock can be granted to another client.
// Package session requires this interface.
type SafeSessions interface {
	Sessions

	// SafeUntil returns the time, on this process's monotonic clock, before which the session is
	// guaranteed not to expire. It is the send time of the last acknowledged renewal plus the
	// session timeout. The result is zero while the session owns nothing that could be granted to
	// another client. If the table cannot determine what the session owns, or does not hold the
	// session, the result is in the distant past.
	SafeUntil(id SessionID) time.Time
}

// ReadOnlySessions is implemented by session tables whose member may be in read-only mode (see
// [Query.Local]).
type ReadOnlySessions interface {
	// AttachReadOnly attaches a client that accepts read-only mode, after Attach has returned
	// ErrUnavailable. It provisionally takes over a session that could normally be moved only by a
	// quorum. When quorum is restored, the move is committed, unless the session has expired or has
	// another holder, in which case cut is called. It returns the same errors as Attach.
	AttachReadOnly(ctx context.Context, id SessionID, password []byte, timeout time.Duration,
		cut func(error)) (Lease, error)
}

// SeenSessions is an optional interface of a session table. It lets a partitioned member avoid
// reporting a session as expired merely because the session was opened on the other side of the
// partition.
type SeenSessions interface {
	// AttachSeen is like Attach, but also takes the highest zxid that the client has seen on any
	// member. A partitioned member that is behind that zxid may not know the session yet. It then
	// returns ErrUnavailable, so that the client tries other members. Once the client has been
	// retrying for a whole session timeout, the session cannot still be alive anywhere, and
	// AttachSeen returns ErrSessionExpired.
	AttachSeen(ctx context.Context, seen Zxid, id SessionID, password []byte,
		timeout time.Duration, cut func(error)) (Lease, error)
}
