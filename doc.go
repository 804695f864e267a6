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
// # Optional integrations
//
// [github.com/strata-coord/strata/server] adds the ZooKeeper, HTTP and DNS listeners to a node or
// an agent; cmd/strata is the standalone server. The subpackages of lock, discovery, config and
// shard add fencing, rollouts and adapters for gRPC, HTTP, DNS and Prometheus.
//
// # Low-level packages
//
// All other packages are low-level: tiers, session, traffic, zkcompat, admin and their subpackages,
// and coord/data/large, coord/ensemble and coord/limits. They are for custom tiers, servers and
// tools. Most applications use only the errors of [github.com/strata-coord/strata/tiers], such as
// [tiers.ErrNoNode]. ARCHITECTURE.md describes how the packages fit together.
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
	// NewSession opens an additional session, which lasts until it or the client is closed.
	NewSession(ctx context.Context, timeout time.Duration) (*session.Session, error)
}
