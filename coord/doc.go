// Package coord embeds a Strata node in a Go application. Strata is a coordination service: a
// replicated tree of small values, called znodes as in ZooKeeper, on which applications build
// locks, leader election, service discovery and dynamic configuration.
//
// # A first program
//
// [Open] starts a [Node]. With these three settings, it is a cluster of one member:
//
//	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
//	defer stop()
//	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: "data", Bind: "127.0.0.1:7400"})
//	...
//	defer node.Close()
//	_, err = node.Put(ctx, "/app/greeting", []byte("hello"))
//	value, stat, err := node.Get(ctx, "/app/greeting")
//
// Most applications need only these methods:
//
//   - [Node.Get], [Node.Put], [Node.Delete] and [Node.Children] read and write znodes. Package
//     [github.com/strata-coord/strata/coord/data] has their options, such as TTLs and conditions,
//     and adds transactions and listings.
//   - [Node.Watch] yields the current state of a directory, and then its changes.
//   - [Node.Ready] waits until the node can serve requests, and [Node.QuorumErr] reports whether it
//     has a quorum now.
//   - [Node.Close] stops the node.
//
// For locks, service discovery, configuration and sharding, pass the Node to a recipe: the packages
// coord/lock, coord/discovery, coord/config and coord/shard. They accept any
// [github.com/strata-coord/strata.Client]. Match errors against the variables of that root package.
//
// Most other methods and types serve operators and package server: membership, backups, upgrades
// and diagnosis. An application that only connects to a cluster should use
// [github.com/strata-coord/strata/agent] instead of this package.
//
// # Starting a cluster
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
// A member with neither is a cluster of its own, which no other member can join.
//
// # Roles
//
// A member, with role [Voter] or [Replica], stores a replica of the tree. An [Agent] stores none
// and uses the cluster through a connection to a member, so it needs only Join. With [Auto], all
// instances of a service share one [Config], and a few of them become voters automatically.
//
// # Consistency
//
// A [Route] assigns each path prefix to a consistency tier:
//
//   - The strong tier provides linearizable reads and writes through Raft. It needs a quorum.
//   - The readonly tier writes through Raft, but serves possibly stale reads locally.
//   - The eventual tier accepts writes locally and spreads them by gossip. It needs no quorum.
//
// The methods that read, write and watch work on every tier. [Node.Tier] and [Node.Sessions]
// provide low-level access to the tree and to the sessions that own ephemeral znodes.
//
// # Shutting down
//
// An open Node holds its port, its built-in tiers, its sessions and a lock on its data directory.
// [Node.Close] releases all of them, after which Open may be called again with the same Config.
//
// # Reading order
//
// This section is for contributors, who should read ARCHITECTURE.md first. This package mostly
// assembles components that are implemented in the tiers and in coord/internal.
//
//  1. Start with config.go and node.go. A Node delegates to a backend, which is a member
//     (member.go), an agent (agentnode.go), or for role Auto an agent plus a member while the
//     instance votes (autonode.go).
//  2. Read openMember in member.go, which starts the components of a member. Its comment lists the
//     dependency cycles among them. ready.go decides when the member can serve, and stop.go shuts
//     it down.
//  3. Read assembleChain in chain.go, which lists the stages that a request crosses. One of them is
//     validate.go, which applies the validation rules.
//  4. Read replicated.go, which connects the session table in internal/sessions to the strong and
//     eventual tiers. docs/internals/sessions.md explains the design.
//  5. Read routes.go and changeroutes.go. Package internal/routing keeps the routes equal on all
//     members, and moves znodes between tiers. A node treats tiers by their capabilities, so an
//     application's own tier (customtier.go) works like the built-in ones.
//  6. Read members.go and then internal/membership, which forms and changes the cluster. There,
//     bootstrapguard.go prevents a second bootstrap, StopGuard delays a planned stop until the
//     quorum is safe, and plan.go and planUpgrade make their decisions without I/O. Package
//     internal/fleet chooses the voters for role Auto, and has its own bootstrapguard.go.
//
// These features can be read in any order:
//
//   - agentserver.go accepts the connections of agents.
//   - forward.go lets an instance without a vote run cluster operations on a voter.
//   - backup.go and recover.go implement backups and recovery, and migration.go implements the
//     member's part of a migration from ZooKeeper.
//   - aclinherit.go applies the cluster's setting for ACL inheritance to the tiers other than the
//     replicated tree, which applies it in log order. A tier derives the new ACL in the step that
//     creates the znode, with Inherited from internal/store/access. Recipes request inheritance
//     through internal/recipe/steps.
//   - refusals.go makes eventual routes refuse the locks of well-known recipes, which package
//     locknames recognizes. Package internal/refusals shares the refused writes among the members.
package coord
