package tree

import (
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/internal/store/autocreate"
	"github.com/strata-coord/strata/tiers"
)

const (
	// maxTxnACLBytes limits the total size of the ACLs that one transaction stores. Each znode
	// counts, because snapshots and members of earlier releases repeat a shared ACL.
	maxTxnACLBytes = 64 << 20
	// smallACLBytes is the size up to which an ACL costs no more than the rest of an op.
	smallACLBytes = 1 << 10
	// maxRoughACLBytes is the largest total that RoughACLCost reports.
	maxRoughACLBytes = 64 << 10
)

var errACLsTooLarge = fmt.Errorf("%w: its znodes would store more than %d MiB of ACLs, including inherited entries and the logins that replace the scheme auth; split the transaction or shorten the ACLs",
	tiers.ErrTooLarge, maxTxnACLBytes>>20)

// ACLCost describes the ACLs that a transaction stores. They can be far larger than those that it
// sends: the scheme auth expands to the caller's logins, and a child can inherit its parent's ACL.
//
// Only the member that receives the transaction computes the cost, from its own replica and its own
// writes in flight. It is thus an estimate, and must never affect how the log is applied.
type ACLCost struct {
	// Growth is the number of bytes to add to the result of MaxGrowth or Tree.Growth, which count
	// only the ACLs that are sent.
	Growth int64
	large  map[string]*plannedACL // by path; see PendingACLs
}

// plannedACL is an ACL that a znode has or will have. It is immutable.
type plannedACL struct {
	entries []tiers.ACL
	size    int          // see encodedACLSize
	list    *access.List // nil unless a znode already has the ACL
}

func planACL(entries []tiers.ACL) *plannedACL {
	return &plannedACL{entries: entries, size: encodedACLSize(entries)}
}

// RoughACLCost is like ACLCost, but takes no lock, and assumes that every inherited ACL is as large
// as the tree's largest. ok is false unless all ACLs that txn can store are small.
func (t *Tree) RoughACLCost(txn *tiers.Txn, pending *PendingACLs) (_ ACLCost, ok bool) {
	implied := t.summary.inherits.Load()
	var total, largest, heirs int
	for i := range txn.Ops {
		op := &txn.Ops[i]
		if op.AutoCreate.Inherit != tiers.InheritNone || implied {
			heirs += int(op.AutoCreate.Levels)
		}
		switch {
		case op.Kind != tiers.OpCreate && op.Kind != tiers.OpSetACL:
		case op.Path == aclinherit.Path:
			return ACLCost{}, false
		case !isOpen(op.ACL):
			_, size := access.StoredSize(op.ACL, txn.Caller)
			if size > smallACLBytes {
				return ACLCost{}, false
			}
			largest = max(largest, int(size))
			total += max(0, int(size)-encodedACLSize(op.ACL))
		case op.Inherit != tiers.InheritNone || implied:
			heirs++
		}
	}

	if heirs > 0 {
		// An ACL enters the tree before it leaves pending, so pending must be read first.
		if !pending.empty() {
			return ACLCost{}, false
		}
		_, creator := access.Logins(txn.Caller) // inheritance can add an entry for one of them
		size := max(int64(largest), t.summary.largestACL.Load()) + creator
		if size > smallACLBytes {
			return ACLCost{}, false
		}
		total += heirs * int(size)
	}
	return ACLCost{Growth: int64(total)}, total <= maxRoughACLBytes
}

// ACLCost returns the cost of the ACLs that txn would store if it were applied after the pending
// transactions. It returns tiers.ErrTooLarge if they exceed maxTxnACLBytes, which also bounds its
// own work. txn must have passed OverLimit.
func (t *Tree) ACLCost(txn *tiers.Txn, pending *PendingACLs) (ACLCost, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	p := aclPlanner{
		tree: &t.content, pending: pending, caller: txn.Caller, implied: t.impliesInheritance(),
		changed: make(map[string]*plannedACL), inherited: make(map[inheritance]*plannedACL),
	}
	for i := range txn.Ops {
		ops := txn.Ops[i : i+1]
		if op := &ops[0]; op.AutoCreate.Levels > 0 && !p.exists(op.Path) {
			if creates := autocreate.Expand(op, p.exists, &p.ancestorCost); creates != nil {
				ops = creates
			}
		}
		for j := range ops {
			p.plan(&ops[j])
			if p.total > maxTxnACLBytes {
				return ACLCost{}, errACLsTooLarge
			}
		}
	}
	return p.cost, nil
}

// aclPlanner follows the ACLs through the ops of a transaction, assuming that all succeed.
type aclPlanner struct {
	tree         *content
	pending      *PendingACLs
	caller       []tiers.Identity
	implied      bool // see content.impliesInheritance
	ancestorCost int

	changed   map[string]*plannedACL // the results of earlier ops; nil for a deleted znode
	inherited map[inheritance]*plannedACL
	fresh     map[uint64]bool // hashes of the derived ACLs that the tree has yet to intern
	scratch   []byte

	total int64 // size of all stored ACLs
	cost  ACLCost
}

func (p *aclPlanner) exists(path string) bool {
	if a, ok := p.changed[path]; ok {
		return a != nil
	}
	return p.tree.exists(path)
}

func (p *aclPlanner) plan(op *tiers.Op) {
	switch op.Kind {
	case tiers.OpDelete:
		p.changed[op.Path] = nil
		return
	case tiers.OpCreate, tiers.OpSetACL:
	default:
		return
	}
	a := p.storedBy(op)
	p.total += int64(a.size)
	p.cost.Growth += p.growth(op, a)

	path := op.Path
	if op.Kind == tiers.OpCreate && op.Mode.IsSequential() {
		path += anySequence
	}
	p.changed[path] = a
	p.implied = p.implied || path == aclinherit.Path
	if a.size > smallACLBytes {
		if p.cost.large == nil {
			p.cost.large = make(map[string]*plannedACL)
		}
		p.cost.large[path] = a
	}
}

// growth returns the share of ACLCost.Growth for an op that stores the ACL a.
func (p *aclPlanner) growth(op *tiers.Op, a *plannedACL) int64 {
	sent := encodedACLSize(op.ACL)
	switch {
	case a.size <= sent:
		return 0
	case op.Kind == tiers.OpSetACL:
		// Assume that the previous ACL is freed, so that a full budget never prevents a revocation.
		interned := p.internedGrowth(a)
		if z := p.tree.znode(op.Path); z != nil && z.acl != openACL {
			interned = max(0, interned-aclFootprint(len(z.acl.key)))
		}
		return int64(a.size-sent) + interned
	case !op.Mode.IsSequential() && p.exists(op.Path):
		return 0 // the create must report that its znode exists, even if the budget is full
	}
	return estimateZnode(op.Path, len(op.Data)+a.size) - opFootprint(op) + p.internedGrowth(a)
}

// anySequence stands for the number of a sequential znode that has yet to be created. No valid path
// contains it.
const anySequence = "\x00sequence\x00"

// storedBy returns the ACL that a create or setACL stores.
func (p *aclPlanner) storedBy(op *tiers.Op) *plannedACL {
	how := inheritanceOf(op, p.implied)
	if how == tiers.InheritNone || !hasParent(op.Path) {
		entries, _ := access.Storable(op.ACL, p.caller) // none if the op fails
		return planACL(entries)
	}

	path := tiers.ParentPath(op.Path)
	parent := p.lookup(path)
	if n := len(path) - len(anySequence); parent == nil && n > 0 {
		parent = p.lookup(path[:n] + anySequence) // a client can predict a sequence number
	}
	if parent == nil {
		return planACL(nil)
	}

	key := inheritanceFrom(parent.entries, how)
	if p.inherited[key] == nil {
		list := parent.list
		if list == nil {
			list = access.New(parent.entries)
		}
		p.inherited[key] = planACL(list.Inherited(how, p.caller))
	}
	return p.inherited[key]
}

// lookup returns the ACL of the znode at path, or nil if there will be none. A pending transaction
// can still fail, so the larger of its ACL and the current one counts.
func (p *aclPlanner) lookup(path string) *plannedACL {
	if a, ok := p.changed[path]; ok {
		return a
	}
	a := p.pending.get(path)
	if z := p.tree.znode(path); z != nil && (a == nil || a.size < len(z.acl.key)) {
		return &plannedACL{z.acl.Entries, len(z.acl.encoded()), z.acl.List}
	}
	return a
}

// internedGrowth returns the memory that interning a takes, or 0 if that is already counted.
func (p *aclPlanner) internedGrowth(a *plannedACL) int64 {
	p.scratch = appendACL(slices.Grow(p.scratch[:0], a.size), a.entries)
	if p.tree.acls.used[string(p.scratch)] != nil {
		return 0
	}
	hash := xxhash.Sum64(p.scratch)
	if p.fresh[hash] {
		return 0
	}
	if p.fresh == nil {
		p.fresh = make(map[uint64]bool)
	}
	p.fresh[hash] = true
	return aclFootprint(len(p.scratch))
}
