package coord

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// An instance with Role Auto and no vote forwards cluster operations to a voter, so that the
// application need not know which instances vote. This file defines the messages. Their structs are
// encoded by field name, so the names are part of the wire format.
//
// Each operation has its own connection. One peerrpc.MethodForward call runs the operation, while
// concurrent MethodForwardRead or MethodForwardWrite calls transfer a backup in chunks.

// forwardOp names a cluster operation, such as a backup, that a non-voter with Role Auto asks a
// voter to execute.
type forwardOp string

const (
	forwardProbe        forwardOp = "probe" // selects a voter, and checks that it still responds
	forwardBackup       forwardOp = "backup"
	forwardRestore      forwardOp = "restore"
	forwardRoutes       forwardOp = "routes"
	forwardUpgrade      forwardOp = "upgrade"
	forwardChangeMember forwardOp = "change-member"
	forwardMemberList   forwardOp = "member-list"
	forwardReconfig     forwardOp = "reconfig"
	forwardOutcome      forwardOp = "outcome"
	forwardQuery        forwardOp = "query"
	forwardEndSession   forwardOp = "end-session"
	forwardCompare      forwardOp = "compare"
	forwardLockHolders  forwardOp = "lock-holders"

	forwardRestoreSubtree forwardOp = "restore-subtree"
)

// changesCluster reports whether the operation modifies the cluster, so that a lost response leaves
// its outcome unknown.
func (op forwardOp) changesCluster() bool {
	return !slices.Contains([]forwardOp{
		forwardProbe, forwardBackup, forwardMemberList, forwardOutcome, forwardQuery, forwardCompare,
		forwardLockHolders,
	}, op)
}

// forwardChunk is the size in bytes of the chunks of a forwarded backup.
const forwardChunk = 256 << 10

// forwardRequest is a cluster operation, with its arguments, that a non-voter sends to a voter.
type forwardRequest struct {
	Cluster string // the caller's cluster ID
	Op      forwardOp

	Stale    bool
	Routes   RouteChange
	Member   string
	Change   MemberChange
	Force    bool
	Reconfig tiers.Reconfig
	Write    tiers.WriteID
	Settle   bool
	Subtree  SubtreeOptions
	Query    clusterquery.Request
	Session  tiers.SessionID
	Wait     bool
	MaxPaths int
}

// forwardResult is a voter's response to a forwardRequest. Only the fields for the requested
// operation are set.
type forwardResult struct {
	Err *forwardError

	Quorum     bool // for forwardProbe: the voter is connected to a quorum
	Backup     BackupInfo
	Restored   Restored
	Subtree    SubtreeReport
	Plan       RoutePlan
	Upgrade    Upgrade
	Members    []MemberProgress
	Config     tiers.View
	Outcome    tiers.Outcome // without its Err field
	OutcomeErr *forwardError
	Responses  []clusterquery.Response
	SessionEnd SessionEnd
	Comparison *strong.Comparison
	Holders    map[tiers.SessionID]time.Duration
}

// forwardedErrors lists the sentinel errors that errors.Is still matches after a voter has sent
// them over the network. The indexes are part of the wire format, so append new errors at the end.
var forwardedErrors = []error{
	context.Canceled, context.DeadlineExceeded, ErrBackup, ErrRestoring, ErrNotRestored,
	ErrCantFollow, ErrOtherCluster, tiers.ErrUnknownOutcome, tiers.ErrUnavailable,
	tiers.ErrStandalone, tiers.ErrReconfigInProgress, tiers.ErrNewConfigNoQuorum,
	tiers.ErrBadArguments, tiers.ErrBadVersion, tiers.ErrNoAuth, tiers.ErrNoNode,
	tiers.ErrNodeExists, tiers.ErrNotEmpty, tiers.ErrInvalidACL, tiers.ErrEphemeral,
	tiers.ErrQuotaExceeded, tiers.ErrTooLarge, tiers.ErrBadValue, tiers.ErrSessionExpired,
	tiers.ErrSessionMoved, tiers.ErrNoSpace, tiers.ErrContract, tiers.ErrClosed, tiers.ErrSealed,
}

// forwardError is an error that a voter has returned.
type forwardError struct {
	Message string
	Kinds   []byte // the indexes of the forwardedErrors that it matches
}

// encodeForwardError converts err to the form that a voter sends back to the caller. It returns nil
// if err is nil.
func encodeForwardError(err error) *forwardError {
	if err == nil {
		return nil
	}
	e := &forwardError{Message: err.Error()}
	for i, kind := range forwardedErrors {
		if errors.Is(err, kind) {
			e.Kinds = append(e.Kinds, byte(i))
		}
	}
	return e
}

// decode returns e as an error, or nil if e is nil.
func (e *forwardError) decode() error {
	if e == nil {
		return nil
	}
	return e
}

func (e *forwardError) Error() string { return e.Message }

func (e *forwardError) Is(target error) bool {
	i := slices.Index(forwardedErrors, target)
	return i >= 0 && bytes.IndexByte(e.Kinds, byte(i)) >= 0
}
