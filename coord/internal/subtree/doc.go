// Package subtree restores one subtree of a backup into a running cluster.
//
// An [Archive] receives the backup as a stream, and copies the subtree's znodes, its ancestors and
// the chunks of large values to a temporary file. Only the paths of the subtree and of its own
// chunks stay in memory. Once the whole backup is verified, [Restore] compares each znode with the
// cluster, parents first:
//
//	in the cluster   result
//	missing          created
//	identical        unchanged
//	different        kept, or overwritten on request
//	ephemeral        skipped, with everything below it
//
// Each znode is written on the route that it has now. The restore deletes nothing.
//
// # Interruptions and concurrent writers
//
// A restore keeps no state, so repeating it continues it. That is safe because one transaction
// gives a znode its data, its ACL and its counter for sequential children. No client sees a value
// without its ACL, or gets a sequence number from a counter that is still too low. The chunks of a
// large value are encrypted, and are written before the znode that has their key.
//
// Each write is conditional on the state that was compared. If another client has changed the znode
// meanwhile, the restore compares it again. On eventual routes, that condition covers only the
// writes that have reached this member.
//
// # Sequence numbers
//
// A znode's earlier incarnations have issued all their numbers before its creation. The counter of
// a znode that was created after the backup must therefore exceed the saved one by the gap for the
// time and the transactions between the two; see strong.RestoredCounter. That bound never changes,
// so a second restore finds it satisfied. A znode that has existed since the backup needs no gap.
//
// Eventual routes need no gap either, because each member keeps its counter for a deleted path.
package subtree
