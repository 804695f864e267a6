package tiers

import "time"

// MaxNote is the maximum length of [Txn.Note], in bytes.
const MaxNote = 1 << 10

// Revision describes one version in the history of a path. On a route that retains history, every
// change to a znode's data creates a revision, regardless of the client that made it, and so does
// the deletion of a znode. Ephemeral znodes have no history.
type Revision struct {
	// Number identifies the revision within the path's history. It starts at 0 and equals the
	// znode's Stat.Version until the znode is deleted. A deletion takes the next number. If the
	// znode is then recreated, Stat.Version restarts at 0 while Number keeps increasing. Numbering
	// restarts only after the entire history of a deleted znode has been discarded.
	Number int64
	Zxid   Zxid      // zxid of the commit that created the revision
	Time   time.Time // time of that commit
	// Who lists the writer's identities without secrets; digest identities contain only the user
	// name. It is empty if no client requested the change, as when a TTL expires, or if the change
	// predates the route's history.
	Who     []Identity
	Member  string // name of the member that received the write
	Note    string // the transaction's Txn.Note
	Size    int    // length of the data, in bytes
	Deleted bool   // the revision records a deletion and has no data
}
