package tree

import (
	"slices"

	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/tiers"
)

// acl is an immutable, interned access control list. A tree usually has few distinct ACLs, each
// shared by many znodes.
type acl struct {
	*access.List
	key string // encoding of List.Entries
}

// openKey is the msgpack encoding of tiers.OpenACL.
const openKey = "\x91\x93\x1f\xa5world\xa6anyone"

// openACL is the only acl with the entries of tiers.OpenACL.
var openACL = newACL(tiers.OpenACL, openKey)

func newACL(entries []tiers.ACL, key string) *acl {
	return &acl{List: access.New(entries), key: key}
}

// encoded returns the encoding of a as stored in a packed znode, which is empty for the open ACL.
func (a *acl) encoded() string {
	if a == openACL {
		return ""
	}
	return a.key
}

func isOpen(list []tiers.ACL) bool { return len(list) == 1 && list[0] == tiers.OpenACL[0] }

// acls interns the ACLs that znodes currently use, except for the open one. It is derived from the
// znodes and guarded by Tree.mu.
type acls struct {
	used map[string]*aclUse // by encoded ACL
	// released lists the ACLs that have lost their last znode. They stay interned until sweep,
	// because the previous states in the undo log still refer to them.
	released []*aclUse
	bytes    int64  // estimated memory of the ACLs in use
	largest  int    // length of the longest encoding that has ever been in use
	scratch  []byte // encoding buffer, used only by the apply goroutine
}

// maxScratchBytes is the largest encoding buffer that is reused between commits.
const maxScratchBytes = 1 << 20

type aclUse struct {
	*acl
	refs int // number of znodes
}

func newACLs() acls { return acls{used: make(map[string]*aclUse)} }

// intern returns the shared acl for entries. The acl stays interned while any znode uses it.
func (s *acls) intern(entries []tiers.ACL) *acl {
	if isOpen(entries) {
		return openACL
	}
	s.scratch = appendACL(s.scratch[:0], entries)
	if u, ok := s.used[string(s.scratch)]; ok {
		return u.acl
	}
	a := newACL(slices.Clone(entries), string(s.scratch))
	s.used[a.key] = &aclUse{acl: a}
	return a
}

// of returns the ACL of a state. It decodes an ACL that is not interned, such as one from a
// snapshot.
func (s *acls) of(z stored) *acl {
	if z.body != nil {
		return z.body.acl
	}
	key := z.list()
	if key == nil {
		return openACL
	}
	if u, ok := s.used[string(key)]; ok {
		return u.acl
	}
	return newACL((&reader{b: key}).acl(), string(key))
}

// replace updates the reference counts after a znode's state has changed.
func (s *acls) replace(old, now stored) {
	from, to := openACL, openACL
	if old.exists() {
		from = s.of(old)
	}
	if now.exists() {
		to = s.of(now)
	}
	if from != to { // a lookup would hash the whole ACL
		s.acquire(to)
		s.release(from)
	}
}

// acquire increments the reference count of a.
func (s *acls) acquire(a *acl) {
	if a == openACL {
		return
	}
	u := s.used[a.key]
	if u == nil {
		u = &aclUse{acl: a}
		s.used[a.key] = u
	}
	u.refs++
	if u.refs == 1 {
		s.bytes += aclFootprint(len(a.key))
		s.largest = max(s.largest, len(a.key))
	}
}

// release decrements the reference count of a.
func (s *acls) release(a *acl) {
	if a == openACL {
		return
	}
	u := s.used[a.key]
	u.refs--
	if u.refs == 0 {
		s.bytes -= aclFootprint(len(a.key))
		s.released = append(s.released, u)
	}
}

// sweep removes the ACLs that no znode uses anymore.
func (s *acls) sweep() {
	for _, u := range s.released {
		if u.refs == 0 {
			delete(s.used, u.key)
		}
	}
	s.released = nil
	if cap(s.scratch) > maxScratchBytes {
		s.scratch = nil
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
