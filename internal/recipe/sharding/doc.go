// Package sharding assigns the shards of package shard, and runs them in an instance.
//
// A [Member] registers in a session, follows its assignments and runs the application's callbacks.
// It also campaigns to become the coordinator, whose planner decides the assignments. [Group]
// describes the znodes that store them.
//
// A roster derives the instances from the registrations, so that an instance outlives its sessions.
// The roster and the planner are pure functions of their inputs.
//
// Assignments only express intent. A member acts as the primary of a shard only while it holds the
// shard's mutex, so no mistake of a coordinator can cause two primaries. See
// docs/internals/sharding.md for the reasons.
//
// # The planner
//
// roster.go derives the instances that the planner works with. repair.go replaces missing copies of
// a shard, and drops no required copy before its replacement is ready. confirm.go checks that a
// remaining copy's instance is still running. balance.go starts the moves that are optional.
// capacity.go applies the instances' limits of copies. task.go owns the deadline by which an
// instance must be ready, and blame.go decides whether the instance or the shard is at fault when
// that deadline passes.
package sharding
