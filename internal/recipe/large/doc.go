// Package large stores values that exceed the transaction size limit by splitting them into chunks.
//
// Values are split by content-defined chunking, so a local edit changes only nearby chunks. Each
// chunk is compressed, encrypted and written as a small znode, interleaved with other clients'
// writes. A final transaction writes a manifest to the value's znode, so readers see either the old
// value or the new one.
//
// # Znode layout
//
//	/zookeeper/strata/pieces
//	    STORE        one per znode that has held a large value; its data is that znode's path
//	        turn     its version increases with each transaction that adds a chunk reference
//	        list-ID  the immutable list of one value's chunk names and sizes
//	        NAME     an immutable chunk, named by a keyed hash of its content
//
// # Access control
//
// Chunks are world-readable, so that relays can forward them. They are encrypted with a key that is
// stored in the manifest. A client that may not read the value's znode can neither decrypt the
// chunks nor test whether they match known content. Stores and chunks cannot be listed. After the
// znode's ACL changes, the next value uses a new key.
//
// # Garbage collection
//
// Only the Raft leader deletes chunks; see package chunkgc. A writer first creates the new value's
// chunk list, which protects both existing and future chunks until the manifest references it. If
// the upload makes no progress for ten minutes, the list is deleted and the writer must start over.
// Every transaction that adds a reference increments the version of the turn znode, and every
// deletion is conditional on the version that the collector read. A newly referenced chunk is
// therefore never deleted.
//
// Previous versions in a znode's history keep their chunks too. If a write of a large value leaves
// less than half of the cluster's memory budget free, or is refused, the oldest versions lose their
// chunks ten minutes later, until the rest fit into a quarter of the budget.
package large
