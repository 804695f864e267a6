package tree

import (
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// kind is what ends a znode besides a delete. The values are written to snapshots.
type kind uint8

const (
	plain kind = iota
	ephemeral
	container
	expiring
	kinds // how many there are
)

// state is a znode at one moment, out of the tree's table: see packed. What it points to is
// immutable, but for kids.
type state struct {
	data  []byte // nil is ZooKeeper's null
	acl   *acl
	kids  *children // nil: never had one. Of now, not of this moment; guarded by Tree.mu
	owner tiers.SessionID
	ttl   time.Duration // of an expiring one

	czxid, mzxid, pzxid tiers.Zxid
	ctime, mtime        int64
	version, aversion   int32
	creates             int32 // children ever created: the next sequence number
	kind                kind
}

// stat is what clients see. Callers hold Tree.mu at least shared.
func (z *state) stat() tiers.Stat {
	n := int32(z.kids.len())
	return tiers.Stat{
		Czxid: z.czxid, Mzxid: z.mzxid, Pzxid: z.pzxid, Ctime: z.ctime, Mtime: z.mtime,
		Version: z.version, Aversion: z.aversion, Cversion: 2*z.creates - n,
		EphemeralOwner: z.owner, DataLength: int32(len(z.data)), NumChildren: n,
	}
}

// znode is the one at path; nil: there is none. Callers hold mu at least shared.
func (c *content) znode(path string) *state { return c.lookup(path, new(state)) }

// look is znode for a state that is there: inlined, znode leaves it on the caller's stack.
func (c *content) lookup(path string, z *state) *state {
	p, ok := c.znodes.get(path)
	if !ok {
		return nil
	}
	c.unpack(path, p, z)
	return z
}

// exists tells whether there is a znode.
func (c *content) exists(path string) bool {
	_, there := c.znodes.get(path)
	return there
}

// open unpacks what is at path.
func (c *content) unpack(path string, p packed, z *state) {
	z.acl = c.acls.get(p.unpack(z))
	if z.creates > 0 || isReserved(path) {
		z.kids = c.lists[path]
	}
}

// set makes now the state of path (nil: none). From then on, now.data is the tree's.
func (c *content) set(path string, now *state) (old packed) {
	if now == nil {
		return c.put(path, nil)
	}
	return c.put(path, now.pack(c.acls.keyOf(now.acl)))
}

// put puts a packed state (nil: none) in the place of another, with everything that follows from
// it: child list, owner's list, counts.
func (c *content) put(path string, now packed) (old packed) {
	if now != nil {
		old, _ = c.znodes.put(path, now)
		c.acls.acquire(c.acls.get(now.list()))
		c.dataBytes += int64(now.size())
	} else {
		old, _ = c.znodes.remove(path)
	}
	if old != nil {
		c.acls.release(c.acls.get(old.list()))
		c.dataBytes -= int64(old.size())
	}
	switch {
	case old == nil && now != nil:
		c.index(path, now)
	case old != nil && now == nil:
		c.unindex(path, old)
	case old != nil && path != "/":
		if more := now.size() - old.size(); more != 0 {
			c.siblings(path).count(0, int64(more))
		}
	}
	return old
}

// came notes a new znode in the indexes.
func (c *content) index(path string, p packed) {
	if path != "/" {
		c.siblings(path).add(path[strings.LastIndexByte(path, '/')+1:], int64(p.size()))
	}
	if strings.HasPrefix(path, quotaRoot) {
		c.quotas.update(path, true)
	}
	c.ruled.update(path, true)
	switch kind := p.kind(); {
	case kind == ephemeral:
		c.ephemerals++
		c.sessions.own(path, p, c.level)
	case kind.reapable():
		c.reapable.add(path)
	}
}

// left undoes came. The znode is childless.
func (c *content) unindex(path string, p packed) {
	c.siblings(path).remove(path[strings.LastIndexByte(path, '/')+1:], int64(p.size()))
	delete(c.lists, path)
	if strings.HasPrefix(path, quotaRoot) {
		c.quotas.update(path, false)
	}
	c.ruled.update(path, false)
	switch kind := p.kind(); {
	case kind == ephemeral:
		c.ephemerals--
		c.sessions.disown(path, p)
	case kind.reapable():
		c.reapable.remove(path)
	}
}

// siblings is the list that a znode stands in. Not for the root.
func (c *content) siblings(path string) *children {
	parent := tiers.ParentPath(path)
	l := c.lists[parent]
	if l == nil {
		l = newChildren(nil, c.znodes.seed)
		if parent != "/" {
			l.up = c.siblings(parent)
		}
		c.lists[parent] = l
	}
	return l
}
