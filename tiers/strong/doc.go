// Package strong implements Strata's linearizable tier: a ZooKeeper-style tree of znodes that is
// replicated with hashicorp/raft.
//
// This is a low-level package. Applications use the tier through package coord, which also handles
// cluster formation, membership and sessions, and which supplies the internal network port that
// [Config] requires.
//
// [Open] starts one member and returns a [Tier], which implements [tiers.Tier]. One member forms
// the cluster with [Tier.Bootstrap], and the leader adds the others with [Tier.Add]. [Tier.Backup]
// and [Tier.RestoreBackup] save and restore the tree, and [ReadBackup] verifies a backup offline.
// [Recover] rebuilds a cluster from one member's data directory after a permanent loss of quorum.
//
// # Write path
//
// [Tier.Submit] assigns the transaction a sequence number and queues it in the member's outbox.
// Under overload, transactions that are not urgent first wait in a backlog. The sender streams the
// outbox to the leader, whose proposer batches the transactions of all members into Raft log
// entries. Every member applies committed entries to its own tree. The member that received the
// transaction responds when it has applied the transaction itself, so the result comes from the log
// and never from a reply of the leader. A transaction that is certain to fail may be rejected
// without a log entry.
//
// # Exactly-once writes
//
// Each member numbers its transactions 1, 2, 3, ... within an origin, which is the pair of its
// member number and its incarnation (restart count). After a leader change, a broken connection or
// a timeout, the sender resends all unanswered transactions in order. The tree skips the numbers
// that it has already applied.
//
// # Linearizable reads
//
// Reads use the ReadIndex protocol (section 6.4 of the Raft dissertation), and concurrent reads
// share one ReadIndex round. hashicorp/raft's VerifyLeader is not a read barrier and is never used.
//
// # Implementation
//
// The methods of Tier are thin wrappers around components that Open wires together. Each component
// has one job, its own lock if it needs one, and a run method if it has a background loop. Most
// components embed engine, which wraps Raft.
//
//	elections, terms, members               failure detection, term start, configuration changes
//	sender, proposer, timeouts              the write path
//	notifier, rpcFilter                     injecting and filtering Raft RPCs
//	readIndex, readRounds, placedReads,     the read path
//	readPlacer, freshness, readOnlyMode,
//	lagMonitor
//	heartbeats, expiry, sessionCleaner      session renewal and expiry
//	snapshotter, indexRecorder,             snapshots and disk space
//	spaceMonitor
//	restores, seals, reaper                 other kinds of log entries
//
// The packages internal/order, internal/transport, internal/disk and internal/storage do not depend
// on this package, and only internal/order depends on the tree.
//
// # Lock order
//
// A goroutine that holds one of these locks may acquire only locks that are listed after it:
//
//	members.recommitLock            held while the Raft configuration is recommitted
//	leaseGate.turn, sealGate.turn   held, in this order, while an entry is proposed
//	prechecker.mu                   held while writes that were expected to fail are submitted
//	order.Outbox.Applying           held while a transaction or ordered reads run on the tree
//	tree.Tree                       callbacks that run under it must not call the tree
//	sessionTimes, observers         acquired in callbacks from the tree
//	order.Backlog, order.Outbox     inspect tiers.Pending while locked
//	tiers.Pending                   runs its callbacks unlocked
//
// All other locks are leaves: their holder acquires no other lock and calls no other component. The
// internal packages document their lock order on the struct fields.
package strong
