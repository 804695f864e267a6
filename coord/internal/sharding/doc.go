// Package sharding is the implementation that package shard and lock.Shards share.
//
// A [Member] registers in a session, follows its assignments and runs the application's callbacks.
// It also campaigns to become the coordinator, whose planner decides the assignments. A [Layout]
// stores them: [Lists] for lock.Shards, in the format of release 0.2.0, and [Records] for package
// shard.
//
// In the [Records] layout, a roster derives the instances from the registrations, so that an
// instance outlives its sessions. The roster and the planner are pure functions of their inputs.
//
// Assignments only express intent. A member acts as the primary of a shard only while it holds the
// shard's mutex, so no mistake of a coordinator can cause two primaries. See ADR 51.
package sharding
