// Package shard distributes a dataset over the instances of a service, and routes requests to them.
//
// A group has a fixed number of shards. Each shard has at most one primary, which holds a fencing
// token, and optionally warm secondaries in other zones. If a primary fails, a secondary takes
// over. Planned moves are throttled, and prepare the new primary before they revoke the old one.
// A copy of a shard stays loaded until its replacement is ready, even if the session is lost.
//
// Servers call [Join] and protect their handlers with [Instance.Middleware]. Callers use [Follow]
// to keep the routing table in memory, and send requests through a [Transport]. Package shardgrpc
// does the same for gRPC. The group's path must be on a strong or a readonly route.
//
// See docs/sharding.md for a guide and the stored format.
package shard
