package eventual

import (
	"fmt"

	"github.com/strata-coord/strata/internal/store/acltable"
	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/tiers"
)

const (
	// maxCopiedBytes limits the ACLs and the unchanged data in the records of one transaction. Each
	// record holds a whole znode, so these can be far larger than the request.
	maxCopiedBytes = 64 << 20
	// maxACLBytes limits one stored ACL, so that its record fits in a frame of the journal and in a
	// message to another member.
	maxACLBytes = maxFrame / 2
)

// copiedBytes counts toward maxCopiedBytes.
type copiedBytes int

// add counts a record with the given ACL and size of unchanged data, and enforces the limits.
func (n *copiedBytes) add(acl []tiers.ACL, data int) error {
	size := acltable.Size(acl)
	if size > maxACLBytes {
		return fmt.Errorf("%w: the stored ACL would exceed %d MiB: use fewer or shorter identities",
			tiers.ErrTooLarge, maxACLBytes>>20)
	}
	*n += copiedBytes(size + data)
	if *n > maxCopiedBytes {
		return fmt.Errorf("%w: its operations would write more than %d MiB of ACLs and unchanged data: split it, or shorten the ACL",
			tiers.ErrTooLarge, maxCopiedBytes>>20)
	}
	return nil
}

// checkMemory returns an error if op adds data that does not fit in the memory budget. acl is the
// ACL that its record stores. Records from other members are always merged, so replicas still
// converge.
func (r *rehearsal) checkMemory(op *tiers.Op, acl []tiers.ACL) error {
	if op.Kind == tiers.OpDelete {
		return nil
	}
	current := r.lookup(op.Path)
	growth := r.growth(op, acl, &current)
	ephemeral := op.Mode.IsEphemeral() || op.Kind == tiers.OpSetData && current.owner != 0

	// Operations on one znode replace each other's records, but its missing ancestors add up.
	total := r.ancestorBytes + growth
	if op.Path != r.txn.Ops[len(r.txn.Ops)-1].Path {
		r.ancestorBytes = total
	}
	return r.w.t.admit(total, ephemeral && len(op.Data) <= smallData)
}

// growth returns how much more memory the znode takes after op than before the transaction. The
// operations of a multi are thus charged for their combined effect: a delete and a create cost as
// much as a setData with the same result. current is the znode's state before op.
func (r *rehearsal) growth(op *tiers.Op, acl []tiers.ACL, current *znodeState) int64 {
	data, owner := op.Data, current.owner
	switch {
	case op.Kind == tiers.OpSetACL:
		data = current.data
	case op.Kind != tiers.OpCreate:
	case current.exists && !op.Mode.IsSequential():
		return 0 // the create fails with ErrNodeExists
	case op.Mode.IsEphemeral():
		owner = r.txn.Session
	default:
		owner = 0
	}

	z := r.w.t.view.znodes[op.Path]
	if z == nil || z.record == nil || op.Kind == tiers.OpCreate && op.Mode.IsSequential() {
		added := crdt.Record{Path: op.Path, Data: data, ACL: acl, Origin: r.w.t.origin}
		return added.Footprint() + r.newACLFootprint(acl)
	}
	old, next := z.record, *z.record
	next.Data, next.ACL = data, acl
	growth := next.Footprint() - old.Footprint()
	if int64(owner) != old.Session { // the new record does not replace the other owner's tombstone
		tombstone := crdt.Record{Path: op.Path, Origin: r.w.t.origin}
		growth += tombstone.Footprint()
	}
	if size := r.newACLFootprint(acl); size > 0 {
		// Assume that the previous ACL is freed, so that a full budget never prevents a revocation.
		growth += max(0, size-acltable.Footprint(old.ACL))
	}
	return growth
}

// newACLFootprint returns the memory for sharing acl, which is 0 if another znode already has it.
func (r *rehearsal) newACLFootprint(acl []tiers.ACL) int64 {
	if r.w.t.view.acls.Find(acl) != nil || r.acls.Find(acl) != nil {
		return 0
	}
	return acltable.Footprint(acl)
}

// admit applies the memory budget to a write that adds growth bytes. Deleting znodes does not free
// the memory that is retained for deleted ones: their tombstones, and the child list change
// counters of deleted parents. This tier therefore leaves as much of the budget unused as they
// take, up to an eighth, so that they cannot stop writes on other routes. The caller must hold
// t.view.mu.
func (t *Tier) admit(growth int64, urgent bool) error {
	if growth <= 0 {
		return nil
	}
	v, budget := t.view, t.cfg.Memory
	retained := max(0, v.records.Footprint()-v.totals.footprint-v.acls.Bytes())
	capacity := budget.Cap().Bytes
	err := budget.Admit(growth+min(retained, capacity/8), urgent)
	if err == nil {
		return nil
	}
	if absent, n := t.membership().absent, v.records.Tombstones(); absent != "" && n > 0 {
		return fmt.Errorf("%w; to free up to %d tombstones, start or remove member %s", err, n, absent)
	}
	if retained < capacity/100 { // too little to be the cause
		return err
	}
	return fmt.Errorf("%w; deleted znodes of eventual routes take %.1f MiB, and a deleted parent is retained for %v",
		err, float64(retained)/(1<<20), t.cfg.TombstoneAge)
}
