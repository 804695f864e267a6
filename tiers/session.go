package tiers

import (
	"context"
	"time"
)

// Lease is a session as its holder knows it.
type Lease struct {
	ID SessionID
	// Password proves the holder's identity to any member. It does not prove that the session
	// lives.
	Password [16]byte
	Timeout  time.Duration // negotiated
	Grip     uint64        // the attachment generation: changes when the session is attached again
}

// Sessions is a member's session table, as listeners and recipes use it. Its methods may be called
// concurrently.
//
// A session starts locally and costs no quorum write. It is opened in a tier before its first
// ephemeral create there; its client does not notice.
//
// The holder's cut function is called once, when the holder has lost the session: with
// ErrSessionExpired if it has expired or another holder closed it, with ErrSessionMoved if another
// connection or member took it over. It is called without locks held, and not from within Open or
// Attach. It must not block. It is not called after the holder's own Close or Detach.
type Sessions interface {
	// Open starts a session at this member. The timeout is limited to the configured range. Errors:
	// ErrUnavailable, ErrClosed. In a program that is no member, limits for clients may let it wait
	// for [MostHeld]; the error is then a *[LimitedError].
	Open(ctx context.Context, timeout time.Duration, cut func(error)) (Lease, error)

	// Attach gives the session to a new holder. If the password is right, the holder at this member
	// is cut first. Errors: ErrBadPassword, ErrSessionExpired, ErrClosed, and ErrUnavailable if it
	// can't be known now whether the session lives: then another member may know.
	Attach(ctx context.Context, id SessionID, password []byte, timeout time.Duration,
		cut func(error)) (Lease, error)

	// Touch notes that the session's client was heard from. It is cheap enough to call for every
	// frame.
	Touch(id SessionID)

	// Detach says that the holder has gone without closing. The session lives on until its timeout.
	// It does nothing if another holder has attached since.
	Detach(l Lease)

	// Close ends the session. It completes when the session's ephemerals are gone in every tier.
	// Errors: ErrSessionMoved if another holder has attached since, ErrUnavailable, ErrClosed.
	Close(ctx context.Context, l Lease) *Pending
}

// SafeSessions is a session table that knows how long a session is safe: holders of locks must stop
// before others can be granted what they hold. Package session needs such a table.
type SafeSessions interface {
	Sessions

	// SafeUntil returns the time before which the session will not end unless its holder ends it,
	// on this process's monotonic clock: its timeout after the sending of the last renewal that has
	// counted. Zero while the session owns nothing that others could be granted. If the table
	// cannot determine what the session owns, or does not hold it, the time is in the distant past.
	SafeUntil(id SessionID) time.Time
}

// ReadOnlySessions is implemented by session tables whose member may be in read-only mode (see
// [Query.Local]).
type ReadOnlySessions interface {
	// AttachReadOnly is for a holder that accepts read-only mode, after Attach has returned
	// ErrUnavailable. It takes over a session that only a majority could move. When the majority is
	// back, the session is moved, or the holder is cut because it has ended or has another holder.
	// Errors: those of Attach.
	AttachReadOnly(ctx context.Context, id SessionID, password []byte, timeout time.Duration,
		cut func(error)) (Lease, error)
}

// SeenSessions is implemented by session tables whose member may be cut off from the others, and
// then does not know what sessions own there.
type SeenSessions interface {
	// AttachSeen is Attach for a holder that has seen the replicated tree up to that zxid, at
	// whatever member. If this one is cut off, has seen less, and does not know the session, the
	// error is ErrUnavailable: others may be in the holder's reach. Once the holder has come in
	// vain for its timeout, nobody keeps the session any more: the error is ErrSessionExpired.
	AttachSeen(ctx context.Context, seen Zxid, id SessionID, password []byte,
		timeout time.Duration, cut func(error)) (Lease, error)
}
