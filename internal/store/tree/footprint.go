package tree

import (
	"github.com/strata-coord/strata/internal/membudget"
	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/internal/store/autocreate"
	"github.com/strata-coord/strata/internal/store/duequeue"
	"github.com/strata-coord/strata/tiers"
)

// These constants estimate the heap memory of the tree's structures in bytes. They affect only
// which writes a member submits, never how the log is applied.
const (
	slotBytes      = 112 // a znode's slots in the table and in its parent's child set and list
	headerBytes    = 24  // the typical size of a packed znode without data or ACL
	ownedBytes     = 64  // the entry of an ephemeral znode in its session
	childSetBytes  = 400
	sessionBytes   = 448
	versionBytes   = 16  // the overhead of a previous version beyond formerBytes
	aclBytes       = 256 // an interned ACL, apart from its entries
	aclEntryFactor = 5   // memory per byte of an interned ACL's encoding
)

// znodeFootprint estimates the memory of a znode. It is 0 if p is zero. A shared ACL counts for
// each znode, because snapshots and members of earlier releases repeat it.
func znodeFootprint(path string, p stored) int64 {
	if !p.exists() {
		return 0
	}
	n := slotBytes + membudget.Allocated(len(path)) + membudget.Allocated(p.encodedLen())
	switch p.kind() {
	case ephemeral:
		n += ownedBytes
	case container, expiring:
		n += duequeue.EntryBytes
	default:
	}
	return n
}

// aclFootprint estimates the memory of an interned ACL from the length of its encoding.
func aclFootprint(size int) int64 { return aclBytes + aclEntryFactor*int64(size) }

func (c *content) footprint() int64 {
	return c.znodeBytes + c.acls.bytes + c.pasts.bytes + childSetBytes*int64(len(c.lists)) +
		sessionBytes*int64(c.sessions.live.size) + versionBytes*int64(c.pasts.versions) + c.logs.bytes()
}

// Footprint estimates the memory of the znodes, sessions, version histories and change logs in
// bytes. It takes no lock.
func (t *Tree) Footprint() int64 { return t.summary.footprint.Load() }

// MaxGrowth estimates how many bytes txn adds to Footprint if it replaces and deletes nothing.
func MaxGrowth(txn *tiers.Txn) (n int64) {
	var ancestors int64
	for i := range txn.Ops {
		op := &txn.Ops[i]
		n += opFootprint(op)
		ancestors += int64(op.AutoCreate.Levels) * ancestorFootprint(op.Path)
	}
	return n + min(ancestors, maxAncestorFootprint)
}

// maxAncestorFootprint bounds the memory of the ancestors that one transaction creates.
const maxAncestorFootprint = 2 * autocreate.MaxCost

// ancestorFootprint estimates the memory of a znode that tiers.AutoCreate creates without data.
func ancestorFootprint(path string) int64 { return estimateZnode(path, 0) }

// opFootprint estimates the memory of the znode that op writes, counting only the parts that op
// supplies.
func opFootprint(op *tiers.Op) int64 {
	if op.Kind != tiers.OpCreate && op.Kind != tiers.OpSetData && op.Kind != tiers.OpSetACL {
		return 0
	}
	return estimateZnode(op.Path, len(op.Data)+encodedACLSize(op.ACL))
}

// estimateZnode estimates the memory of a new znode from the total size of its data and ACL.
func estimateZnode(path string, size int) int64 {
	return slotBytes + membudget.Allocated(len(path)) + membudget.Allocated(headerBytes+size)
}

// encodedACLSize estimates the size of an ACL in a packed znode.
func encodedACLSize(list []tiers.ACL) (n int) {
	if isOpen(list) {
		return 0
	}
	for _, e := range list {
		n += access.EntrySize(e.Who)
	}
	return n
}

// Growth estimates how many bytes txn would add to Footprint if it were applied now. The result is
// not positive if txn frees at least as much as it stores. A delete counts as freeing its znode
// even if that becomes a previous version, because History.Room bounds those.
func (t *Tree) Growth(txn *tiers.Txn) (n int64) {
	t.mu.RLock()
	defer t.mu.RUnlock()

	seen := make(map[string]bool) // only the first op on a path replaces the stored znode
	var ancestors int64
	for i := range txn.Ops {
		op := &txn.Ops[i]
		if op.Kind.IsReadOnly() {
			continue
		}

		for path := range autocreate.Paths(op) {
			if ancestors >= maxAncestorFootprint || seen[path] || t.exists(path) {
				break
			}
			if path != op.Path {
				seen[path] = true
				ancestors += ancestorFootprint(path)
			}
		}

		old, _ := t.znodes.get(op.Path)
		if !old.exists() || seen[op.Path] || op.Kind == tiers.OpCreate && op.Mode.IsSequential() {
			n += opFootprint(op)
			continue
		}

		seen[op.Path] = true
		switch op.Kind {
		case tiers.OpDelete: // it frees at least the cost of creating an equal znode
			size := old.size() + len(t.acls.of(old).encoded())
			n -= max(znodeFootprint(op.Path, old), estimateZnode(op.Path, size))
		case tiers.OpCreate, tiers.OpSetData: // a create succeeds if a delete is in flight
			n += int64(len(op.Data) - old.size())
			if old.kind() != ephemeral && t.pasts.rule(op.Path) != nil {
				n += int64(old.size()) + formerBytes
			}
		case tiers.OpSetACL:
			n += int64(encodedACLSize(op.ACL) - len(t.acls.of(old).encoded()))
		default:
		}
	}
	return n + ancestors
}
