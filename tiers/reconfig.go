package tiers

import (
	"github.com/strata-coord/strata/internal/ctxerr"
)

// Reconfig is a request to change the cluster's membership, expressed like ZooKeeper's reconfig
// operation.
type Reconfig struct {
	Session SessionID  // the caller's session, or 0 if it has none
	Caller  []Identity // must have write permission on /zookeeper/config

	// Joining is a comma-separated list of server specifications to add to the current
	// configuration, and Leaving is a comma-separated list of member numbers to remove. If Whole is
	// set, both are ignored and Members lists all servers of the new configuration.
	Joining, Leaving string
	Whole            bool
	Members          string
	// Version is the expected version of the current configuration, as shown in the last line of
	// /zookeeper/config. [AnyConfig] skips the check.
	Version int64
}

// AnyConfig is the Reconfig.Version that matches every configuration version.
const AnyConfig int64 = -1

// Errors specific to a [Reconfig] request. A request can also fail with ErrSessionExpired,
// ErrBadVersion, ErrBadArguments, ErrNoAuth, ErrUnavailable or ErrUnknownOutcome.
var (
	ErrStandalone         = ctxerr.NewResult("reconfiguration is not supported on a standalone member")
	ErrReconfigInProgress = ctxerr.NewResult("another reconfiguration is in progress")
	ErrNewConfigNoQuorum  = ctxerr.NewResult(
		"too few voters of the new configuration are reachable and up to date",
	)
)
