package access

import "slices"

// HoldsGrant reports whether a znode's ACL was changed after its creation, and differs from its
// parent's. A client that recreated the znode would not restore such an ACL, so both trees exempt a
// directory that holds a grant from automatic deletion.
//
// A recursive change gives a whole subtree the same entries, and so exempts only its top. From
// feature level 5, HoldsGrant is part of the replicated state machine.
func HoldsGrant(aversion int32, acl, parent *List) bool {
	return aversion != 0 && !slices.Equal(acl.Entries, parent.Entries)
}
