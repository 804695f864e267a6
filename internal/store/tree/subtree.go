package tree

import (
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Znode is the complete state of a znode. Data and ACL are shared and must not be modified.
type Znode struct {
	Path      string
	Data      []byte
	ACL       []tiers.ACL
	Stat      tiers.Stat
	Container bool
	TTL       time.Duration
	Due       bool // the container, TTL znode or implicit parent is ready for automatic deletion
}

// Walk visits root and its descendants, parents first. It skips the descendants of a znode for
// which visit returns false. TTL expiry is evaluated at the given time, in Unix milliseconds. The
// tree is not locked between visits, so the result is not a snapshot.
func Walk(t *Tree, root string, at int64, visit func(*Znode) bool) {
	z, names := describeZnode(t, root, at)
	if z == nil || !visit(z) {
		return
	}
	if root == "/" {
		root = ""
	}
	for _, name := range names {
		Walk(t, root+"/"+name, at, visit)
	}
}

// describeZnode returns the znode at path, or nil if it does not exist, and its children's names.
func describeZnode(t *Tree, path string, at int64) (_ *Znode, names []string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	z := t.znode(path)
	if z == nil || t.Quarantined() != nil {
		return nil, nil
	}
	if z.kids.len() > 0 {
		names = z.kids.list()
	}
	return &Znode{Path: path, Data: z.data, ACL: z.acl.Entries, Stat: z.stat(),
		Container: z.kind == container, TTL: z.ttl, Due: z.due(byMtime(at))}, names
}
