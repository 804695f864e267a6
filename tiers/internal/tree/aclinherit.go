package tree

import (
	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/access"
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

// inheritance caches the ACL that a transaction has derived last, so that creating many siblings
// does not copy their parent's ACL for each.
type inheritance[A any] struct {
	parent []tiers.ACL
	how    tiers.Inheritance
	child  A
}

// matches reports whether the cached ACL was derived from the same slice in the same way.
func (x *inheritance[A]) matches(parent []tiers.ACL, how tiers.Inheritance) bool {
	return how == x.how && len(parent) == len(x.parent) &&
		(len(parent) == 0 || &parent[0] == &x.parent[0])
}

// createdACL returns the interned ACL of the znode that op creates.
func (a *txnApplier) createdACL(op *tiers.Op, c *creation) *acl {
	how, parent := inheritanceOf(op, a.impliesInheritance()), c.parent.acl
	if how == tiers.InheritNone {
		return a.acls.intern(c.list)
	}
	if !a.inherited.matches(parent.Entries, how) {
		child := a.acls.intern(parent.Inherited(how, a.txn.Caller))
		a.inherited = inheritance[*acl]{parent.Entries, how, child}
	}
	return a.inherited.child
}
