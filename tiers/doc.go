// Package tiers defines Strata's core API: the [Tier] interface for reading, writing and watching a
// tree of znodes, together with its request types and errors.
//
// A znode is a node in a ZooKeeper-style tree. It has a slash-separated path, data, an access
// control list (ACL) and metadata ([Stat]). A tier stores znodes under one set of consistency
// guarantees, which its [Contract] describes. Strata has three built-in tiers: strong
// (linearizable, replicated by Raft), readonly (written through Raft, read from local memory) and
// eventual (replicated by gossip). A [Router] combines tiers into one tree by path prefix and is
// itself a Tier. The "replicated tree" is the Raft-replicated tree that the strong and readonly
// tiers share.
//
// Applications get a Tier from the Tier method of a coord.Node or an agent.Agent. They read with
// [Tier.Read] and a [Query], write with [Do] and a [Txn], and receive changes through a [Watcher].
// Most applications use the higher-level packages coord/lock, coord/discovery, coord/config and
// coord/data instead, which are built on this interface. This package links no third-party
// library.
//
// # Errors
//
// Test errors with [errors.Is] against sentinels such as [ErrNoNode] and [ErrBadVersion]. Two of
// them matter for retries. After [ErrUnavailable], the request had no effect and can be retried.
// After [ErrUnknownOutcome], a write may or may not have been applied.
//
// # Ordering
//
// The transactions of one session are applied in the order in which they were passed to
// [Tier.Submit]. [Tier.Follow] inserts a read into that order: the read runs after a given
// transaction and before any transaction submitted later. A tier delivers events to a Watcher in
// commit order, and delivers the events of a transaction before its [Pending] completes. A watch
// set by a read reports every change after that read and none before it.
//
// # Sessions
//
// Before a session can own ephemeral znodes in a tier, it must be opened there with
// [OpOpenSession]. [OpCloseSession] closes it and deletes those znodes. Applications do not submit
// these operations: the session table, [Sessions], issues sessions to clients and submits both when
// needed.
//
// # Implementing a tier
//
// Package tiers/simple builds a tier from a store with three methods. To implement Tier directly,
// start with Read, Submit and Contract. Leave unsupported features unset in the Contract, and call
// [Contract.Refusal] to reject transactions that use them. If Submit completes synchronously,
// implement Follow with [FollowAnswered]. That covers most Go applications. The following features
// are used only by ZooKeeper clients, through package zkcompat:
//
//   - [Tier.HasWatch], and restoring watches after a reconnect (Rearm in [WatchSpec]). Embed
//     simple.Watches to get both.
//   - [WantACL], [WantDescendants] and [WantEphemerals]. A tier without ACLs returns [OpenACL], and
//     a tier without ephemeral znodes returns an empty [View].
//   - [WantParts], for multiRead. Unless a tier is a [PartsReader], it receives separate reads.
//
// To support data.GetSubtree, pass [WantSubtree] queries to [Query.ReadSubtree]. A tier need
// not support [WantScan]: unless it is a [Scanner], listings use its other reads.
//
// Package tiers/tiertest tests that a tier conforms to its Contract.
package tiers
