package feed

import (
	"encoding/binary"
	"sync"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/access"
)

// class is what znodes with the same access control list have in common.
type aclClass struct {
	acl    *access.List
	key    string
	public bool // everybody sees them, with the whole list
	// veiled is the list for those who may read the znodes, and not administer them; nil: it has no
	// secrets.
	redactedACL []tiers.ACL
	znodes      int // in the streams. Guarded by Feeder.mu
}

// sight is how somebody sees a znode.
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

// to is how a caller sees the znodes. c may be nil: they are not there.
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

// show returns a znode of the class as those see it who have that sight of it.
func (c *aclClass) redact(z tiers.Change, s visibility) tiers.Change {
	if s == redacted {
		z.ACL = c.redactedACL
	}
	return z
}

// classes has the class of each list that znodes of the streams have.
type classTable struct {
	open *aclClass

	mu    sync.Mutex
	byKey map[string]*aclClass // guarded by mu
}

func newClasses() classTable {
	return classTable{open: newClass("", tiers.OpenACL), byKey: make(map[string]*aclClass)}
}

// of returns the class of a list. It is the same one as long as znodes of streams have it.
func (cs *classTable) of(list []tiers.ACL) *aclClass { return cs.find(list, false) }

// intern is of for a znode that is about to be counted. Callers hold Feeder.mu.
func (cs *classTable) intern(list []tiers.ACL) *aclClass { return cs.find(list, true) }

func (cs *classTable) find(list []tiers.ACL, keep bool) *aclClass {
	if len(list) == 0 || len(list) == 1 && list[0] == tiers.OpenACL[0] {
		return cs.open
	}
	var room [128]byte
	key := room[:0]
	for _, e := range list {
		key = binary.AppendVarint(key, int64(e.Perms))
		key = append(binary.AppendUvarint(key, uint64(len(e.Who.Scheme))), e.Who.Scheme...)
		key = append(binary.AppendUvarint(key, uint64(len(e.Who.ID))), e.Who.ID...)
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c := cs.byKey[string(key)]
	if c == nil {
		c = newClass(string(key), list)
		if keep {
			cs.byKey[c.key] = c
		}
	}
	return c
}

// count counts a znode in (1) or out (-1). Callers hold Feeder.mu.
func (cs *classTable) count(c *aclClass, by int) {
	if c.znodes += by; c.znodes == 0 && c != cs.open {
		cs.mu.Lock()
		delete(cs.byKey, c.key)
		cs.mu.Unlock()
	}
}
