package zkcompat

import (
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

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

// wireACL converts an ACL to its wire form. It never returns nil, because replies must not contain
// null lists.
func wireACL(list []tiers.ACL) []jute.ACL {
	out := make([]jute.ACL, len(list))
	for i, e := range list {
		out[i] = jute.ACL{
			Perms:  int32(e.Perms),
			Scheme: jute.NullString{S: e.Who.Scheme, Valid: true},
			ID:     e.Who.ID,
		}
	}
	return out
}

// storedACL converts the ACL in a request to its tier form, preserving nil. An entry with a null or
// unsupported scheme gets an empty scheme, and an overlong list is replaced by one such entry.
// Every tier rejects an empty scheme, so the error is reported at the operation's position in a
// multi.
func (c *Config) storedACL(list []jute.ACL, caller []tiers.Identity) []tiers.ACL {
	if list == nil {
		return nil
	}
	n := len(list)
	for i := range list {
		if list[i].Scheme.S == "auth" {
			n += len(caller) - 1 // an "auth" entry expands to one entry per credential
		}
	}
	if n > tiers.MaxACL {
		return make([]tiers.ACL, 1)
	}
	out := make([]tiers.ACL, len(list))
	for i, e := range list {
		out[i] = tiers.ACL{
			Perms: tiers.Perm(e.Perms),
			Who:   tiers.Identity{Scheme: e.Scheme.S, ID: e.ID},
		}
		if !c.allowsInACL(e.Scheme.S) {
			out[i].Who.Scheme = ""
		}
	}
	return out
}
