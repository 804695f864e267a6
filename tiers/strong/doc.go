// Package strong implements Strata's linearizable tier: a ZooKeeper-style tree of znodes that is
// replicated with hashicorp/raft.
//
// This is a low-level package. Applications use the tier through package coord, which also handles
// cluster formation, membership and sessions, and which supplies the internal network port that
// [Config] requires.
//
// Compatibility is promised only for what the example and the manual show, and for the types and
// errors that package coord exposes. The other names can change in any release.
//
// [Open] starts one member and returns a [Tier], which implements [tiers.Tier]. One member forms
// the cluster with [Tier.Bootstrap], and the leader adds the others with [Tier.Add]. [Tier.Backup]
// and [Tier.Restore] save and restore the tree, and [ReadBackup] verifies a backup offline.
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
// components embed engine, which wraps Raft. The state machine itself is in internal/store/tree.
//
// # Reading order
//
// A file's prefix names its subject, such as write, read, leader or session.
//
//  1. Start with tier.go, open.go and raft_engine.go, which list the components and connect them.
//  2. Follow a write through write.go, internal/order/outbox.go, write_sender.go, write_proposer.go
//     and raft_fsm.go. Then read write_timeouts.go, which fails a write that gets no result.
//  3. Follow a read through read.go, read_rounds.go, read_rounds_runner.go, read_index.go and
//     read_index_direct.go. read_pipeline_order.go and read_pipeline_execute.go order a pipelined
//     read between its session's writes.
//  4. See how a leader is replaced: leader_detector.go suspects it, leader_election.go starts the
//     election, and leader_newterm.go begins the new term. leader_slowness.go decides whether a
//     slow leader is replaced, and leader_placement.go whether a distant one is.
//     leader_handover.go transfers the leadership to a voter, which leader_handover_successors.go
//     chooses. All of them use the records in peer_view.go.
//  5. See how a member behaves without a quorum, in read_freshness.go, readonly_mode.go,
//     read_lag.go and read_savedstate.go.
//  6. Read session_heartbeats.go, session_times.go and session_expiry.go for the renewal and expiry
//     of sessions. session_outages.go keeps an outage of the cluster from expiring them, and
//     session_terminate.go lets an administrator end one.
//
// The other subjects can be read in any order:
//
//   - write_precheck.go rejects a write that is certain to fail, and write_outcome*.go resolve
//     writes whose outcome is unknown.
//   - raft_*.go adapt hashicorp/raft. raft_commitnotify.go and raft_sendahead.go shorten a commit.
//   - peer_*.go implement this package's own RPCs between members. peer_roundtrips.go and
//     internal/window decide how many requests may be in flight.
//   - member_change*.go change the Raft configuration. member_admission.go, member_campaignguard.go
//     and member_revertguard.go keep a member that has lost or reverted its data from harming the
//     cluster.
//   - snapshot*.go take and install Raft's snapshots. snapshot_reclaim.go makes the log leave space
//     for the next one.
//   - storage*.go open and monitor the stores. storage_diskspace.go and storage_memory.go reject
//     writes before the disk or the memory is full.
//   - backup*.go implement backups and recovery. A restore starts in backup_restore.go, and
//     backup_restore_steps.go replicates it. Afterwards, restoredzxid.go and restoredstate.go in
//     internal/store/tree advance the fencing tokens and the other counters.
//   - checksum.go compares the replicas at one log index, and checksum_quarantine.go takes a member
//     out of service if it differs from the majority.
//   - ttl_reaper.go deletes expired TTL znodes, empty containers and the empty implicit parents of
//     locks. ttl_treetime.go protects TTLs from wrong wall clocks, and ttl_quorumhistory.go from
//     outages.
//   - status*.go report to operators.
//
// Tests sort beside their subjects. faults_*_test.go and consensus_*_test.go simulate random
// faults, and helpers_*_test.go hold the shared fixtures.
//
// Below this package, internal/order holds the queues, internal/transport carries Raft's RPCs,
// internal/storage stores the log and the snapshots, and internal/disk halts the member if a write
// to those stores would violate one of Raft's invariants. None of them depends on this package, and
// only internal/order depends on the tree.
package strong
