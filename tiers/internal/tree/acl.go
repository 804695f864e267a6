package tree

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/access"
)

// acl is an interned access control list. A tree usually has few distinct ACLs, each shared by many
// znodes.
type acl struct {
	*access.List
	key  string // encoding of List.Entries
	refs int    // number of znodes that use it; guarded by Tree.mu
}

// openKey is the msgpack encoding of tiers.OpenACL.
const openKey = "\x91\x93\x1f\xa5world\xa6anyone"

func newACL(entries []tiers.ACL, key string) *acl {
	return &acl{List: access.New(entries), key: key}
}

func isOpen(list []tiers.ACL) bool { return len(list) == 1 && list[0] == tiers.OpenACL[0] }

// acls interns the ACLs that znodes currently use. It is derived from the znodes and guarded by
// Tree.mu.
type acls struct {
	used    map[string]*acl // by encoded ACL
	open    *acl            // tiers.OpenACL; present even if no znode uses it
	bytes   int64           // estimated memory of the ACLs in use
	scratch []byte          // encoding buffer, used only by the apply goroutine
}

func newACLs() acls {
	return acls{used: make(map[string]*acl), open: newACL(tiers.OpenACL, openKey)}
}

// intern returns the shared acl for entries. The acl stays interned while any znode uses it.
func (s *acls) intern(entries []tiers.ACL) *acl {
	if isOpen(entries) {
		return s.open
	}
	s.scratch = appendACL(s.scratch[:0], entries)
	if a, ok := s.used[string(s.scratch)]; ok {
		return a
	}
	a := newACL(slices.Clone(entries), string(s.scratch))
	s.used[a.key] = a
	return a
}

// keyOf returns the encoding of a as stored in a packed znode, which is empty for the open ACL.
func (s *acls) keyOf(a *acl) string {
	if a == s.open {
		return ""
	}
	return a.key
}

// get returns the acl for the encoding stored in a packed znode. A nil key means the open ACL.
func (s *acls) get(key []byte) *acl {
	if key == nil {
		return s.open
	}
	if a, ok := s.used[string(key)]; ok {
		return a
	}
	// No znode uses this ACL anymore, but a rollback is about to restore one that did. Decode the
	// ACL again from its key.
	return newACL((&reader{b: key}).acl(), string(key))
}

// acquire increments the reference count of a.
func (s *acls) acquire(a *acl) {
	a.refs++
	if a.refs == 1 {
		s.used[a.key] = a // add it back if a rolled-back change had removed it
		s.bytes += a.footprint()
	}
}

// release decrements the reference count of a, and removes a when no znode uses it.
func (s *acls) release(a *acl) {
	a.refs--
	if a.refs == 0 && s.used[a.key] == a {
		delete(s.used, a.key)
		s.bytes -= a.footprint()
	}
}

// ancestorACL returns the ACL of the nearest existing ancestor of path, which must be valid. The
// caller must hold Tree.mu at least for reading.
func (c *content) ancestorACL(path string) *access.List {
	for {
		path = tiers.ParentPath(path)
		if z := c.znode(path); z != nil {
			return z.acl.List
		}
	}
}
