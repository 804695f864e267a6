package feed

import (
	"encoding/binary"
	"sync"

	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/tiers"
)

// aclClass groups the znodes that have the same ACL, so that visibility is evaluated once per ACL.
type aclClass struct {
	acl    *access.List
	key    string
	public bool // everyone may read the znodes and their unredacted ACL
	// redactedACL is the ACL shown to callers with read but not admin permission. It is nil if the
	// ACL has no secrets to hide.
	redactedACL []tiers.ACL
	znodes      int // number of such znodes in all streams; guarded by Feeder.mu
}

// visibility is how much of a znode a caller may see: nothing, the znode with a redacted ACL, or
// everything.
type visibility byte

const (
	hidden visibility = iota
	redacted
	full
)

func newClass(key string, list []tiers.ACL) *aclClass {
	c := &aclClass{acl: access.New(list), key: key}
	for _, e := range list {
		if e.Who.Scheme == "digest" && !c.acl.Allows(tiers.PermAdmin, nil) {
			c.redactedACL = c.acl.Redacted(nil)
			break
		}
	}
	c.public = c.redactedACL == nil && c.acl.Allows(tiers.PermRead, nil)
	return c
}

// visibility returns how much of the class's znodes the caller may see. A nil c represents a
// missing znode, which is hidden.
func (c *aclClass) visibility(caller []tiers.Identity) visibility {
	switch {
	case c == nil:
		return hidden
	case c.public:
		return full
	case !c.acl.Allows(tiers.PermRead, caller):
		return hidden
	case c.redactedACL == nil || c.acl.Allows(tiers.PermAdmin, caller):
		return full
	}
	return redacted
}

// redact returns z as it appears to a caller with visibility s.
func (c *aclClass) redact(z tiers.Change, s visibility) tiers.Change {
	if s == redacted {
		z.ACL = c.redactedACL
	}
	return z
}

// classTable interns an aclClass for each ACL that a znode in any stream uses.
type classTable struct {
	open *aclClass

	mu    sync.Mutex
	byKey map[string]*aclClass // guarded by mu
	key   []byte               // the buffer in which find builds a key; guarded by mu
}

func newClasses() classTable {
	return classTable{open: newClass("", tiers.OpenACL), byKey: make(map[string]*aclClass)}
}

// of returns the class for an ACL. The result is the same pointer for as long as any znode in a
// stream uses that ACL.
func (cs *classTable) of(list []tiers.ACL) *aclClass { return cs.find(list, false) }

// intern returns the aclClass for an ACL. Unlike classTable.of, it adds a new class to the table,
// so the caller must then count a znode in it. The caller must hold Feeder.mu.
func (cs *classTable) intern(list []tiers.ACL) *aclClass { return cs.find(list, true) }

func (cs *classTable) find(list []tiers.ACL, keep bool) *aclClass {
	if len(list) == 0 || len(list) == 1 && list[0] == tiers.OpenACL[0] {
		return cs.open
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	key := cs.key[:0]
	for _, e := range list {
		key = binary.AppendVarint(key, int64(e.Perms))
		key = append(binary.AppendUvarint(key, uint64(len(e.Who.Scheme))), e.Who.Scheme...)
		key = append(binary.AppendUvarint(key, uint64(len(e.Who.ID))), e.Who.ID...)
	}
	cs.key = key

	c := cs.byKey[string(key)]
	if c == nil {
		c = newClass(string(key), list)
		if keep {
			cs.byKey[c.key] = c
		}
	}
	return c
}

// count adjusts the number of znodes in class c by 1 or -1, and removes the class when it is
// unused. The caller must hold Feeder.mu.
func (cs *classTable) count(c *aclClass, by int) {
	c.znodes += by
	if c.znodes == 0 && c != cs.open {
		cs.mu.Lock()
		delete(cs.byKey, c.key)
		cs.mu.Unlock()
	}
}
