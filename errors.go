package strata

import "github.com/strata-coord/strata/tiers"

// These errors are definite results: the operation changed nothing. Test for them with errors.Is.
// They are the same values as in package tiers.
var (
	ErrNoNode        = tiers.ErrNoNode        // the znode does not exist
	ErrNodeExists    = tiers.ErrNodeExists    // the znode already exists
	ErrNotEmpty      = tiers.ErrNotEmpty      // the znode has children
	ErrBadVersion    = tiers.ErrBadVersion    // a version or zxid condition does not hold
	ErrNoAuth        = tiers.ErrNoAuth        // an ACL denies the operation
	ErrBadArguments  = tiers.ErrBadArguments  // a path, an option or a setting is invalid
	ErrBadValue      = tiers.ErrBadValue      // a validation rule rejects the value
	ErrTooLarge      = tiers.ErrTooLarge      // the request exceeds a size limit
	ErrQuotaExceeded = tiers.ErrQuotaExceeded // the write exceeds a quota
	ErrContract      = tiers.ErrContract      // the path's tier does not support the operation
	ErrHasTTL        = tiers.ErrHasTTL        // the configuration would expire with its znode
	ErrNoChangeLog   = tiers.ErrNoChangeLog   // the path's route keeps no change log
	ErrCompacted     = tiers.ErrCompacted     // the change log lacks commits after the cursor
)

// These errors are transient. Retry with a backoff, and stop when the context is done.
var (
	// ErrUnavailable means that the request had no effect, for example because there is no quorum.
	ErrUnavailable = tiers.ErrUnavailable
	// ErrNoSpace means that the disks or the memory budget are full. Such an error also matches
	// ErrUnavailable.
	ErrNoSpace = tiers.ErrNoSpace
	// ErrStale means that the local replica or cache is older than its route allows.
	ErrStale = tiers.ErrStale
	// ErrUnknownOutcome means that a write was sent, and is applied once or not at all. Test for it
	// first, because the error also matches the reason, such as ErrUnavailable.
	ErrUnknownOutcome = tiers.ErrUnknownOutcome
	// ErrSessionExpired means that a session has ended, and with it its locks and registrations.
	// A [Client] replaces its shared session automatically.
	ErrSessionExpired = tiers.ErrSessionExpired
)

// ErrClosed means that the node, the agent or the session has been closed.
var ErrClosed = tiers.ErrClosed

// Stat is the metadata of a znode.
type Stat = tiers.Stat
