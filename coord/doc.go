// Package coord embeds a Strata node in a Go application. Strata is a coordination service: a
// replicated tree of small values, called znodes as in ZooKeeper, on which applications build
// locks, leader election, service discovery and dynamic configuration.
//
// # Starting a cluster
//
// [Open] starts a [Node], and [Node.Ready] waits until it can serve requests. This starts a
// single-member cluster:
//
//	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: "data", Bind: "127.0.0.1:7400"})
//	...
//	defer node.Close()
//	err = node.Ready(ctx)
//
// To bootstrap a three-member cluster, give each process the same Join list, BootstrapExpect and
// cluster key:
//
//	members := []string{"10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"}
//	node, err := coord.Open(ctx, coord.Config{
//		Name: name, Dir: "data", Bind: bind, // for example, "one" and members[0]
//		Join: members, BootstrapExpect: len(members), KeyFile: "strata.key",
//	})
//
// A member that has Join addresses but no BootstrapExpect waits to be added to an existing cluster.
//
// # Roles
//
// A member, with role [Voter] or [Replica], stores a replica of the tree. An [Agent] stores none
// and uses the cluster through a connection to a member, so it needs only Join. With [Auto], all
// instances of a service share one [Config], and a few of them become voters automatically.
//
// # Reading and writing
//
// A [Route] assigns each path prefix to a consistency tier:
//
//   - The strong tier provides linearizable reads and writes through Raft. It needs a quorum.
//   - The readonly tier writes through Raft, but serves possibly stale reads locally.
//   - The eventual tier accepts writes locally and spreads them by gossip. It needs no quorum.
//
// [Node.Get], [Node.Put], [Node.Delete], [Node.Children] and [Node.Watch] work on every tier. A
// Node is a [github.com/strata-coord/strata.Client], which the recipes accept: the packages
// coord/lock, coord/data, coord/discovery, coord/config and coord/shard. [Node.Tier] and
// [Node.Sessions] provide low-level access to the tree and to the sessions that own ephemeral
// znodes.
//
// # Shutting down
//
// An open Node holds its port, its built-in tiers, its sessions and a lock on its data directory.
// [Node.Close] releases all of them, after which Open may be called again with the same Config.
package coord
