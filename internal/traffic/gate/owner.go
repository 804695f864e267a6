package gate

import "github.com/strata-coord/strata/traffic"

// A member and its server share one Gate, so that a limit applies to the process as a whole. The
// one that starts first provides it, through Sink or Owner, and keeps it in sync with the cluster.

// Sink is the coord.Config.Traffic with which a server passes its Gate to the node that it opens.
type Sink struct {
	traffic.Sink // may be nil
	Gate         *Gate
}

// Owner is implemented by the apptier.Entry.Startup of a member.
type Owner interface {
	// DefaultGate returns the member's own Gate, or nil if it has received one in a [Sink].
	DefaultGate() *Gate
}
