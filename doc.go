// Package strata is the root of Strata, an embeddable coordination service that provides locks,
// leader election, service discovery and dynamic configuration. Each path prefix has its own
// consistency tier.
//
// # Packages that most applications need
//
// Open a [Client] with one of these packages:
//
//   - [github.com/strata-coord/strata/agent] connects an application to an existing cluster.
//   - [github.com/strata-coord/strata/coord] runs a cluster member inside an application.
//
// Pass it to the recipes:
//
//   - [github.com/strata-coord/strata/coord/lock] provides locks and leader election.
//   - [github.com/strata-coord/strata/coord/data] reads, writes and watches values.
//   - [github.com/strata-coord/strata/coord/discovery] provides service discovery.
//   - [github.com/strata-coord/strata/coord/config] provides dynamic configuration.
//   - [github.com/strata-coord/strata/coord/shard] places shards and their replicas on instances.
//
// Test the application against faults with [github.com/strata-coord/strata/coord/coordtest].
//
// Match errors with errors.Is against the variables of this package, such as [ErrNoNode].
//
// # Contexts
//
// Every call that takes a context follows these rules, on members and on agents:
//
//   - A call whose context is already done fails and changes nothing. A write under the context of
//     a lost lock is therefore not sent. A write that is canceled in flight returns
//     [ErrUnknownOutcome], and may still be applied; to exclude that, use data.Txn.Guard.
//   - Cleanup takes effect even with a done context: Release, Resign, Leave, Close, Shutdown and a
//     registration's Drain. The context limits only how long the call waits for the result.
//   - A call that fails or is closed leaves no lock request or registration behind. During an
//     outage, the session deletes them in the background.
//   - The error of a canceled call matches both ctx.Err() and context.Cause(ctx), such as the
//     application's own error or a lock.LostError. However, if the cause is another call's result,
//     as with errgroup, the error does not match that result. ErrNoNode, for example, always refers
//     to the call that returned it. [ErrSessionExpired] and [ErrClosed] do match, because they are
//     the reasons for which Strata itself cancels contexts.
//   - If a call was retrying when its context ended, its error also names the last failure, such as
//     a full disk or a missing quorum. After an attempt that may have been applied, the error does
//     not match [ErrUnavailable], which promises that a call had no effect.
//
// Iterators over changes run until their context is done, and then end without an error.
//
// # Extensions
//
// The subpackages of lock, discovery, config and shard add fencing, releases, rollouts, validation
// rules, and adapters for gRPC, HTTP, DNS and Prometheus. An application links those libraries only
// if it imports their adapter.
//
//   - [github.com/strata-coord/strata/coord/limits] sets the cluster's rate limits.
//   - [github.com/strata-coord/strata/traffic] describes a node's requests. Its subpackages export
//     them to Prometheus and OpenTelemetry.
//   - [github.com/strata-coord/strata/coord/ensemble] parses ZooKeeper's server lists.
//
// # Servers and custom tiers
//
//   - [github.com/strata-coord/strata/server] adds the ZooKeeper, HTTP and DNS listeners to a node
//     or an agent. The command cmd/strata is the standalone server.
//   - [github.com/strata-coord/strata/zkcompat] is only the ZooKeeper listener, over any tier.
//   - [github.com/strata-coord/strata/tiers] defines the interface on which all recipes operate,
//     and [github.com/strata-coord/strata/session] the client's side of a session.
//   - [github.com/strata-coord/strata/tiers/simple] builds a custom tier, and
//     [github.com/strata-coord/strata/tiers/tiertest] tests it.
//
// # Compatibility
//
// The changelog lists every incompatible change of these packages, with its upgrade step. The
// engines tiers/strong, tiers/eventual and tiers/readonly are the exception: package coord
// assembles them, and only what their examples show is stable.
package strata

import (
	"context"
	"time"

	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// Client is an application's handle on a cluster. *coord.Node, in any role, and *agent.Agent
// implement it, and every recipe accepts it: packages lock, shard, discovery, config and data. Use
// it for code that works with both an embedded member and an agent.
//
// Each recipe declares its parameter as the subset of Client that it needs, such as lock.Node or
// [tiers.Provider]. No conversion is necessary.
type Client interface {
	// Tier returns the low-level interface to the cluster's znodes.
	Tier() tiers.Tier
	// Session returns the session that the recipes share. It is opened on first use, and replaced
	// after it has ended.
	Session(ctx context.Context) (*session.Session, error)
	// NewSession opens an additional session, which lasts until it or the client is closed. The
	// recipes accept it in place of the client.
	NewSession(ctx context.Context, timeout time.Duration) (*session.Session, error)
}
