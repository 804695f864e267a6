package tree

import (
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/tiers"
)

// kind determines how a znode is deleted automatically, if at all. Its values are stored in
// snapshots and must not change.
type kind uint8

const (
	plain kind = iota
	ephemeral
	container
	expiring
	kinds // number of kinds
)

// state is the unpacked form of a znode (see packed). Everything that it points to is immutable,
// except kids.
type state struct {
	data  []byte // nil represents ZooKeeper's null data
	acl   *acl
	kids  *children // current children, or nil if there never were any; guarded by Tree.mu
	owner tiers.SessionID
	ttl   time.Duration // set only for TTL znodes
	// immutable is the start of the large data with which the state was unpacked. While data still
	// starts there, the next state can share it.
	immutable *byte

	czxid, mzxid, pzxid tiers.Zxid
	ctime, mtime        int64
	version, aversion   int32
	creates             int32 // number of children ever created; the next sequence number
	kind                kind
	implicit            bool // the znode is an implicit parent; see tiers.Implicit
}

// stat returns the znode's ZooKeeper Stat. The caller must hold Tree.mu at least for reading.
func (z *state) stat() tiers.Stat {
	n := int32(z.kids.len())
	return tiers.Stat{
		Czxid: z.czxid, Mzxid: z.mzxid, Pzxid: z.pzxid, Ctime: z.ctime, Mtime: z.mtime,
		Version: z.version, Aversion: z.aversion, Cversion: 2*z.creates - n,
		EphemeralOwner: z.owner, DataLength: int32(len(z.data)), NumChildren: n,
	}
}

// znode returns the znode at path, or nil if it does not exist. The caller must hold Tree.mu at
// least for reading.
func (c *content) znode(path string) *state { return c.lookup(path, new(state)) }

// lookup unpacks the znode at path into z and returns z, or nil if it does not exist. It is
// separate from znode so that znode can be inlined and its result can stay on the caller's stack.
// A profile-guided build would otherwise inline lookup, and make znode too large for that.
//
//go:noinline
func (c *content) lookup(path string, z *state) *state {
	p, ok := c.znodes.get(path)
	if !ok {
		return nil
	}
	c.unpack(path, p, z)
	return z
}

// exists reports whether there is a znode at path.
func (c *content) exists(path string) bool {
	_, there := c.znodes.packed.get(path)
	return there
}

// unpack decodes p, the state of path, into z and resolves its ACL and children.
func (c *content) unpack(path string, p stored, z *state) {
	p.unpack(z)
	z.acl = c.acls.of(p)
	if z.creates != 0 || isReserved(path) {
		z.kids = c.lists[path]
	}
}

// set stores the znode at path, or deletes it if the new state is nil, and returns the previous
// state. Afterwards the new state's data aliases the tree's copy and must not be modified.
func (c *content) set(path string, now *state) (old stored) {
	if now == nil {
		return c.put(path, stored{})
	}
	return c.put(path, now.store())
}

// put stores a state at path, or deletes the znode if the new state is zero. It updates all derived
// state, such as child sets, session ownership and counters.
func (c *content) put(path string, now stored) (old stored) {
	old = c.znodes.put(path, now)
	c.updateDerived(path, old, now)
	return old
}

// updateDerived updates the indexes and totals after the znode at path has changed. old is zero if
// the znode was created, and now is zero if it was deleted.
func (c *content) updateDerived(path string, old, now stored) {
	c.updateChecksum(path, old, now)
	c.trackCandidate(path, old.packed, now.packed)
	c.acls.replace(old, now)
	c.znodeBytes += znodeFootprint(path, now) - znodeFootprint(path, old)
	if now.exists() {
		c.dataBytes += int64(now.size())
	}
	if old.exists() {
		c.dataBytes -= int64(old.size())
	}

	switch {
	case !old.exists() && now.exists():
		c.index(path, now.packed)
	case old.exists() && !now.exists():
		c.unindex(path, old.packed)
	case old.exists() && path != "/":
		if more := now.size() - old.size(); more != 0 {
			c.siblings(path).count(0, int64(more))
		}
	}
}

// index adds a new znode to the derived indexes.
func (c *content) index(path string, p packed) {
	if path != "/" {
		siblings := c.siblings(path)
		siblings.add(path[strings.LastIndexByte(path, '/')+1:], int64(p.size()))
		if siblings.len() == 1 {
			c.trackParent(path)
		}
	}
	c.indexSettings(path, true)
	if p.kind() == ephemeral {
		c.ephemerals++
		c.sessions.own(path, p, c.level)
	}
}

// unindex removes a deleted znode, which must have no children, from the derived indexes.
func (c *content) unindex(path string, p packed) {
	siblings := c.siblings(path)
	siblings.remove(path[strings.LastIndexByte(path, '/')+1:], len(path), int64(p.size()))
	if siblings.len() == 0 {
		c.trackParent(path)
	}
	delete(c.lists, path)
	c.indexSettings(path, false)
	if p.kind() == ephemeral {
		c.ephemerals--
		c.sessions.disown(path, p)
	}
}

// indexSettings updates the indexes of the znodes that act on other paths, after the znode at path
// was created or deleted.
func (c *content) indexSettings(path string, exists bool) {
	switch {
	case strings.HasPrefix(path, quotaRoot):
		c.quotas.update(path, exists)
	case path == aclinherit.Path:
		c.inheritSetting = exists
	default:
		c.ruled.update(path, exists)
	}
}

// siblings returns the child set of the parent of path, and creates it if necessary. path must not
// be the root.
func (c *content) siblings(path string) *children {
	parent := tiers.ParentPath(path)
	l := c.lists[parent]
	if l == nil {
		l = newChildren(nil, c.znodes.packed.seed)
		if parent != "/" {
			l.up = c.siblings(parent)
		}
		c.lists[c.znodes.key(parent)] = l // parent would retain the path of this child
	}
	return l
}
