package zkcompat

import "github.com/strata-coord/strata/tiers"

// mayRead reports whether one of the caller's identities may read a znode with that ACL. An empty
// ACL admits everyone.
func mayRead(acl []tiers.ACL, caller []tiers.Identity) bool {
	if len(acl) == 0 {
		return true
	}
	for i := range acl {
		if acl[i].Perms&tiers.PermRead != 0 && acl[i].Who.Admits(caller) {
			return true
		}
	}
	return tiers.IsSuper(caller)
}

// longACL is the number of entries from which a connection caches the result of checking an ACL.
const longACL = 16

// mayRead reports whether the client may read a znode with the given ACL. ACLs are immutable and
// shared between znodes, so the result for the last long ACL is cached. Checking it for every event
// would delay the Raft apply goroutine. Callers hold mu.
func (o *output) mayRead(acl []tiers.ACL) bool {
	if len(acl) < longACL {
		return mayRead(acl, o.caller)
	}
	if o.cachedACL != &acl[0] {
		o.cachedACL, o.cachedMayRead = &acl[0], mayRead(acl, o.caller)
	}
	return o.cachedMayRead
}
