package retry

import (
	"errors"

	"github.com/strata-coord/strata/tiers"
)

// This file defines which errors are worth a retry. A loop chooses its class by what it does when
// the session is lost:
//
//	class       Unavailable, Stale, UnknownOutcome  SessionMoved  SessionExpired
//	Transient   retry                               stop          stop
//	InSession   retry                               retry         stop
//	Recoverable retry                               retry         retry
//
// ErrNoSpace and a *tiers.LimitedError match ErrUnavailable.

// Transient reports whether a request that has failed with err may succeed if it is repeated. A
// write may have been applied nevertheless: unless it is idempotent, the caller must first resolve
// tiers.ErrUnknownOutcome.
func Transient(err error) bool {
	return errors.Is(err, tiers.ErrUnavailable) || errors.Is(err, tiers.ErrStale) ||
		errors.Is(err, tiers.ErrUnknownOutcome)
}

// SessionLost reports whether a request has failed because its session has ended or has another
// holder. The two are the same to a recipe. An outage causes either: a holder whose lease runs out
// gives the session up, and its queued writes then fail with ErrSessionMoved.
func SessionLost(err error) bool {
	return errors.Is(err, tiers.ErrSessionExpired) || errors.Is(err, tiers.ErrSessionMoved)
}

// InSession is the class for a loop whose context is canceled when its session ends. It includes
// ErrSessionMoved, which does not prove that: the cluster also rejects the writes between a delayed
// move and the entry that moves the session back. If the session does have another holder, the
// context stops the loop.
func InSession(err error) bool {
	return Transient(err) || errors.Is(err, tiers.ErrSessionMoved)
}

// NeedsSession reports whether err can be resolved by continuing with the node's next session.
// ErrClosed means that there will be none.
func NeedsSession(err error) bool { return SessionLost(err) && !errors.Is(err, tiers.ErrClosed) }

// Recoverable is the class for a loop that requests the node's session for each attempt.
func Recoverable(err error) bool { return Transient(err) || NeedsSession(err) }
