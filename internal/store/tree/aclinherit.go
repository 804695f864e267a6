package tree

import (
	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/tiers"
)

// impliesInheritance reports whether the setting of package aclinherit is in effect.
func (c *content) impliesInheritance() bool {
	return c.inheritSetting && c.level >= aclinherit.MinLevel
}

// inheritanceOf returns how op derives its znode's ACL from the parent's. implied is the result of
// impliesInheritance.
func inheritanceOf(op *tiers.Op, implied bool) tiers.Inheritance {
	switch {
	case op.Kind != tiers.OpCreate:
	case access.Inherits(op):
		return op.Inherit
	case implied:
		return aclinherit.Implied(op)
	}
	return tiers.InheritNone
}

// inheritance identifies a derived ACL within one transaction. It is the key of caches, so that
// creating many siblings does not copy their parent's ACL for each.
type inheritance struct {
	parent  *tiers.ACL // the first entry, or nil if there is none
	entries int
	how     tiers.Inheritance
}

func inheritanceFrom(parent []tiers.ACL, how tiers.Inheritance) inheritance {
	if len(parent) == 0 {
		return inheritance{how: how}
	}
	return inheritance{&parent[0], len(parent), how}
}

// createdACL returns the interned ACL of the znode that op creates.
func (a *txnApplier) createdACL(op *tiers.Op, c *creation) *acl {
	how, parent := inheritanceOf(op, a.impliesInheritance()), c.parent.acl
	if how == tiers.InheritNone {
		return a.acls.intern(c.list)
	}
	if len(parent.key) <= maxCopiedACL {
		return a.acls.intern(parent.Inherited(how, a.txn.Caller))
	}

	key := inheritanceFrom(parent.Entries, how)
	if a.inherited == nil {
		a.inherited = make(map[inheritance]*acl)
	}
	if a.inherited[key] == nil {
		a.inherited[key] = a.acls.intern(parent.Inherited(how, a.txn.Caller))
	}
	return a.inherited[key]
}
