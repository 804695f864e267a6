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
// # Design
//
// The member that receives a write numbers it, forwards it to the leader, and responds when its own
// tree has applied it. After an election, it resends its unanswered writes, and the tree skips the
// numbers that it has already applied. Reads use the ReadIndex protocol (section 6.4 of the Raft
// dissertation), and need no log entry. docs/internals/write-path.md explains both paths, with
// their states, invariants and lock order. docs/internals/sessions.md explains session expiry.
//
// The methods of Tier are thin wrappers around components that Open wires together. Each component
// has one job, its own lock if it needs one, and a run method if it has a background loop. Most
// components embed engine, which wraps Raft. The state machine itself is in tiers/internal/tree.
//
// # Reading order
//
//  1. Start with tier.go, open.go and engine.go, which list the components and connect them.
//  2. Follow a write through submit.go, internal/order/outbox.go, sender.go, proposer.go and
//     fsm.go. Then read timeouts.go, which fails a write that gets no result.
//  3. Follow a read through read.go, readrounds.go, readrunner.go, readindex.go and
//     readdirect.go. readplacer.go and placedreads.go order a pipelined read between its session's
//     writes.
//  4. See how a leader is replaced: detector.go suspects it, election.go starts the election, and
//     terms.go begins the new term. slowness.go decides whether a slow leader is replaced, and
//     placement.go whether a distant one is. successors.go ranks the voters for handover.go. All of
//     them use the records in peerview.go.
//  5. See how a member behaves without a quorum, in freshness.go, readonlymode.go and lag.go.
//  6. Read heartbeats.go, sessiontimes.go and expiry.go for the renewal and expiry of sessions.
//     outages.go keeps an outage of the cluster from expiring them, and terminate.go lets an
//     administrator end one.
//
// The other mechanisms can be read in any order:
//
//   - precheck.go rejects a write that is certain to fail, and notify.go and sendahead.go shorten a
//     commit. roundtrips.go and internal/window decide how many requests may be in flight.
//   - outcome.go, seals.go and sealgate.go resolve writes whose outcome is unknown.
//   - membership.go and members.go change the Raft configuration. admission.go, campaignguard.go
//     and revertguard.go keep a member that has lost or reverted its data from harming the cluster.
//   - snapshotter.go and fsmsnapshot.go take and install snapshots. space.go and memory.go reject
//     writes before the disk or the memory is full.
//   - backup.go, restore.go, restores.go, restoresender.go, leasegate.go and recover.go implement
//     backups and recovery. Afterwards, restoredzxid.go and restoredstate.go in tiers/internal/tree
//     advance the fencing tokens and the other counters.
//   - checksums.go compares the replicas at one log index, and quarantine.go takes a member out of
//     service if it differs from the majority.
//   - reap.go deletes expired TTL znodes, empty containers and the empty implicit parents of locks.
//     treetime.go protects TTLs from wrong wall clocks, and quorumhistory.go from outages.
//
// Below this package, internal/order holds the queues, internal/transport carries Raft's RPCs,
// internal/storage stores the log and the snapshots, and internal/disk halts the member if a write
// to those stores would violate one of Raft's invariants. None of them depends on this package, and
// only internal/order depends on the tree.
package strong
