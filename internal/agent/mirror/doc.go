// Package mirror implements the in-memory cache that agents and relays use to serve reads locally.
//
// A [Mirror] holds a set of cached subtrees, each represented by a [Copy] and kept up to date by a
// change feed from its [Upstream]. Updates are applied atomically, so a Copy always equals its
// subtree at some point in time. It does not go back in time when its source changes, except on
// eventual routes, where the new source may be partitioned from newer writes.
//
// A Copy serves reads from memory and reports their staleness. A read that it cannot answer with
// certainty is left to the source, for example if a znode may be either missing or hidden by an
// ACL. A watch is set atomically with its read, and reports the differences between successive
// cached states in commit order. Changes that occur faster than the feed delivers them are
// coalesced.
//
// [Over] puts a cache in front of the Upstream. Reads and watches on readonly and eventual routes
// are served from the cache, and all other requests go to the member. Either way, a session reads
// its own writes and never observes an older state than it has already seen. Watches that must be
// ordered across subtrees, namely one-shot watches and those of a [tiers.SessionWatcher], are set
// on the member.
//
// A Mirror is itself a [tiers.Feeder], so caches can be chained, as relays do. Readers with the
// same path and identity share the same batches, and a slow reader skips to the latest state of
// each path.
package mirror
