package tiers

import (
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
)

// Errors returned by reads and transactions. They are usually wrapped in an [OpError], which adds
// the operation and the path, so test for them with [errors.Is].
var (
	ErrNoNode        = ctxerr.NewResult("znode does not exist")
	ErrNodeExists    = ctxerr.NewResult("znode already exists")
	ErrNotEmpty      = ctxerr.NewResult("znode has children")
	ErrBadVersion    = ctxerr.NewResult("version does not match")
	ErrNoAuth        = ctxerr.NewResult("permission denied")
	ErrInvalidACL    = ctxerr.NewResult("invalid ACL")
	ErrEphemeral     = ctxerr.NewResult("ephemeral znodes cannot have children")
	ErrBadArguments  = ctxerr.NewResult("bad arguments")
	ErrQuotaExceeded = ctxerr.NewResult("quota exceeded")
	ErrTooLarge      = ctxerr.NewResult("transaction is too large")
	// ErrBadValue means that a validation rule for the path rejected the data. See [ValueError].
	ErrBadValue  = ctxerr.NewResult("bad value")
	ErrNoWatcher = ctxerr.NewResult("no such watch")

	ErrSessionExpired = errors.New("session expired or was closed")
	ErrSessionMoved   = errors.New("session has moved to another member")
	ErrBadPassword    = ctxerr.NewResult("session password is wrong")

	ErrRolledBack = ctxerr.NewResult("rolled back: a later operation in the transaction failed")
	ErrNotTried   = ctxerr.NewResult("not attempted: an earlier operation in the transaction failed")

	// ErrUnavailable means that the tier cannot serve the request at the moment, for example
	// because there is no quorum. The request had no effect and can be retried.
	ErrUnavailable = ctxerr.NewResult("temporarily unavailable")
	// ErrNoSpace means that a write was rejected because the disks of a majority of the voters are
	// nearly full, or because the data has reached the memory budget. Reads, and writes that free
	// space, still work. The error also matches ErrUnavailable: the write had no effect.
	ErrNoSpace = ctxerr.NewResult("no space left on disk")
	// ErrUnknownOutcome means that no result arrived in time, so the transaction may or may not be
	// applied. See [UnknownOutcomeError].
	ErrUnknownOutcome = ctxerr.NewResult("outcome unknown")
	// ErrStale means that the member's local state is older than the route's staleness limit, or
	// that its age is unknown. See [StaleError].
	ErrStale = ctxerr.NewResult("local replica is too stale")
	// ErrContract means that the tier that serves the path does not support the operation. See
	// [ContractError].
	ErrContract = ctxerr.NewResult("not supported by this tier")
	ErrClosed   = errors.New("closed")
	// ErrNoHistory means that the path's route is not configured to retain previous versions.
	ErrNoHistory = ctxerr.NewResult("version history is not enabled for this path")
	// ErrNoRevision means that the requested version never existed or is no longer retained.
	ErrNoRevision = ctxerr.NewResult("version is not in the retained history")
	// ErrNoChangeLog means that the path's route is not configured to keep a change log.
	ErrNoChangeLog = ctxerr.NewResult("the route has no change log")
	// ErrCompacted means that a change log does not have every commit after the reader's cursor.
	ErrCompacted = ctxerr.NewResult("the change log does not cover the cursor")
	// ErrHasTTL means that configuration was not written, because it would expire with its znode.
	// Package config returns it; tiers accept such a write, as ZooKeeper does.
	ErrHasTTL = ctxerr.NewResult("znode has a TTL")
)

// OpError wraps an error with the operation that failed and the path of its znode.
type OpError struct {
	Op   string // an OpKind's String, or another name such as "read" or "session"
	Path string
	Err  error
}

func (e *OpError) Error() string {
	if e.Path == "" {
		return fmt.Sprintf("%s: %v", e.Op, e.Err)
	}
	return fmt.Sprintf("%s %s: %v", e.Op, e.Path, e.Err)
}
func (e *OpError) Unwrap() error { return e.Err }

// TooLargeError reports the size of a transaction that exceeds the size limit. It matches
// [ErrTooLarge]. The enclosing [OpError] has the path.
type TooLargeError struct {
	Size, Limit int // the transaction's encoded size and the maximum, in bytes
}

func (e *TooLargeError) Error() string {
	return fmt.Sprintf("%v: %d bytes exceeds the limit of %d", ErrTooLarge, e.Size, e.Limit)
}
func (e *TooLargeError) Unwrap() error { return ErrTooLarge }

// ValueError describes where and why a value failed validation. It matches [ErrBadValue]. The
// enclosing [OpError] has the path.
type ValueError struct {
	// path prefix of the validation rule; empty for a validator function in the member
	Rule   string
	Line   int    // line of the error, starting at 1; 0 if unknown
	Key    string // the invalid key, such as limits.max or servers[2].port; may be empty
	Reason string
}

func (e *ValueError) Error() string {
	text := ErrBadValue.Error() + ": "
	if e.Line > 0 {
		text += fmt.Sprintf("line %d: ", e.Line)
	}
	if e.Key != "" {
		text += e.Key + ": "
	}
	text += e.Reason
	if e.Rule != "" {
		text += " (rule of " + e.Rule + ")"
	}
	return text
}
func (e *ValueError) Unwrap() error { return ErrBadValue }

// ContractError describes an operation that a tier does not support and suggests a remedy. It
// matches [ErrContract].
type ContractError struct {
	Tier string // name of the path's tier, or "router" for a transaction that spans tiers
	Path string
	What string // the unsupported operation, such as "a conditional setData"
	Hint string // the remedy, such as "route the path to the strong tier"
}

func (e *ContractError) Error() string {
	return fmt.Sprintf("%s: %s is %v (%s): %s", e.Path, e.What, ErrContract, e.Tier, e.Hint)
}
func (e *ContractError) Unwrap() error { return ErrContract }

// StaleError reports that a read was rejected because the local state is too old. It matches
// [ErrStale]. Staleness is the age of the state, and Bound is the route's limit. Known is false if
// the member has not yet caught up with the cluster and therefore cannot determine the age.
type StaleError struct {
	Path      string
	Staleness time.Duration
	Bound     time.Duration
	Known     bool
}

func (e *StaleError) Error() string {
	if !e.Known {
		return fmt.Sprintf("read %s: %v: this member has not caught up with the cluster yet",
			e.Path, ErrStale)
	}
	return fmt.Sprintf("read %s: %v: staleness %v exceeds the route's limit of %v", e.Path,
		ErrStale, e.Staleness,
		e.Bound)
}
func (e *StaleError) Unwrap() error { return ErrStale }

// UnknownOutcomeError reports why the result of a transaction is unknown. It matches
// [ErrUnknownOutcome] and Cause. If Write is set, any member can look up the outcome by that ID.
type UnknownOutcomeError struct {
	Cause error
	Write WriteID // ID of the transaction; zero if unknown
}

func (e *UnknownOutcomeError) Error() string {
	if e.Write != (WriteID{}) {
		return fmt.Sprintf("%v: write %v: %v", ErrUnknownOutcome, e.Write, e.Cause)
	}
	return fmt.Sprintf("%v: %v", ErrUnknownOutcome, e.Cause)
}
func (e *UnknownOutcomeError) Unwrap() []error { return []error{ErrUnknownOutcome, e.Cause} }
