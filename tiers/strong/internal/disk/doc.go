// Package disk wraps the Raft stores of package storage to handle disks that stall, fail or return
// corrupt data.
//
// hashicorp/raft waits for writes indefinitely, assumes that a failed write changed nothing, sends
// and installs snapshots without verifying them, and panics if it cannot read a log entry. With
// these wrappers, a leader's log writes have a deadline if another member could lead, and failed
// writes are rolled back. Corrupt data is never replicated and does not crash the process; the
// member halts and reports the cause instead.
//
// The wrappers also enforce Raft's invariants on stored state: the term never decreases, each term
// has at most one vote, and a committed entry is deleted only if a snapshot covers it. A write that
// would violate one of them halts the member.
package disk
