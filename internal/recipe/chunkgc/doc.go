// Package chunkgc deletes the chunks of large values that are no longer needed, and keeps old
// versions from filling the memory budget. Package internal/recipe/large describes the chunks' layout.
//
// The tree evicts version history by its size, but a large version counts there only as its
// manifest. Its chunks are ordinary znodes, which a separate rule limits: when a large write leaves
// less than half of the budget free, or is refused, the oldest versions are dropped until the old
// chunks fit into a quarter of it. Nothing else starts a drop, so an upgrade, a lower limit or a
// small write deletes no version.
//
// A drop has three steps:
//
//  1. Only the member that receives a write knows that it was refused. Its [Monitor] stores the
//     zxid of the write in a znode, the drop request. The request is replicated, so it outlasts a
//     change of leader, and every member can tell its clients when room will be made.
//  2. In each pass, the leader's [Collector] takes the versions that were replaced up to that zxid,
//     newest first, and keeps them while they fit. The others no longer protect their chunks, which
//     are deleted after the usual [Grace]. Current and staged values are never candidates.
//  3. The Collector deletes the request once it covers no more versions.
//
// For example, a budget of 90 MiB holds one 5 MiB value and eight old versions after nine writes.
// The tenth leaves 40 MiB free, so four old versions stay, and five are deleted ten minutes later.
//
// The request names no versions. Raising the budget within the grace period therefore saves them.
// The budget is that of the voters, so a non-voter with a lower limit costs no history.
package chunkgc
