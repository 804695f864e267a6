package tree

import (
	"bytes"
	"math"
	"strconv"

	"github.com/strata-coord/strata/tiers"
)

// Graft is a command that stores znodes from another tier at paths that the routes hide from
// clients. Unlike a create, it preserves timestamps, versions and owners, and is not subject to
// ACLs, quota limits or validation rules. It fires no watches, and requires Level4.
type Graft struct {
	// Settings are the cluster settings under which the paths are hidden. The command has no effect
	// under any others, so a delayed entry cannot overwrite the writes of clients.
	Settings []byte
	// Znodes lists parents before their children. Their zxids are assigned by the tree, and
	// Stat.Cversion is a lower bound for the next sequence number. A znode without an ACL is not
	// stored. It only advances its parent's counter past its name, and so needs no hidden path.
	Znodes []Znode
}

// Graft applies g in one commit. An existing znode is replaced, but keeps its children. A znode is
// skipped if it would violate an invariant of the tree, for example because its owner has ended.
func (t *Tree) Graft(at int64, g *Graft) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.level < Level4 || !bytes.Equal(g.Settings, t.settings) {
		return
	}
	t.clock(at)
	for i := range g.Znodes {
		switch z := &g.Znodes[i]; {
		case len(z.ACL) == 0:
			t.changes.skipPast(z.Path)
		case t.canGraft(z):
			t.changes.graft(z, t.zxid+1)
		}
	}
	t.commit(t.zxid+1, Origin{}, nil)
}

func (c *content) canGraft(z *Znode) bool {
	if !tiers.ValidPath(z.Path) || z.Path == "/" || tiers.AtOrBelow(z.Path, "/zookeeper") ||
		z.TTL < 0 || z.TTL > tiers.MaxTTL {
		return false
	}
	parent, old := c.znode(tiers.ParentPath(z.Path)), c.znode(z.Path)
	switch owner := z.Stat.EphemeralOwner; {
	case parent == nil, parent.kind == ephemeral:
		return false
	case owner != 0:
		return old == nil && c.sessions.get(owner) != nil
	}
	return old == nil || old.kind != ephemeral
}

func (c *changes) graft(from *Znode, zxid tiers.Zxid) {
	path, stat := from.Path, &from.Stat
	z := state{
		data: from.Data, czxid: zxid, mzxid: zxid, pzxid: zxid, ctime: stat.Ctime, mtime: stat.Mtime,
		version: stat.Version, aversion: stat.Aversion, creates: max(stat.Cversion, 0),
		acl: c.acls.intern(from.ACL),
	}
	switch {
	case stat.EphemeralOwner != 0:
		z.kind, z.owner, z.creates = ephemeral, stat.EphemeralOwner, 0
	case from.Container:
		z.kind = container
	case from.TTL != 0:
		z.kind, z.ttl = expiring, from.TTL
	}
	if old := c.znode(path); old != nil {
		c.replaceZnode(path, old, &z)
		return
	}
	parentPath := tiers.ParentPath(path)
	parent := c.znode(parentPath)
	if parent.creates < math.MaxInt32 {
		parent.creates = max(parent.creates, sequenceNumber(path)) + 1
	}
	parent.pzxid, parent.implicit = zxid, false
	c.edit(parentPath, parent)
	c.edit(path, &z)
	c.account(path, 1, len(z.data))
}

// skipPast makes the later sequential siblings of an existing znode sort after it.
func (c *changes) skipPast(path string) {
	if path == "/" || !tiers.ValidPath(path) || c.znode(path) == nil {
		return
	}
	parentPath := tiers.ParentPath(path)
	if parent, n := c.znode(parentPath), sequenceNumber(path); parent.creates <= n {
		parent.creates = n + 1
		c.edit(parentPath, parent)
	}
}

// replaceZnode replaces a znode that is not ephemeral with one whose kind may differ.
func (c *changes) replaceZnode(path string, old, z *state) {
	if old.creates < 0 || old.creates > z.creates { // an imported counter may be negative
		z.creates = old.creates
	}
	c.edit(path, z)
	c.account(path, 0, len(z.data)-len(old.data))
}

// sequenceNumber returns the number that ends path, or 0 if no sequential create can have produced
// that name.
func sequenceNumber(path string) int32 {
	const digits = 10
	n, err := strconv.ParseUint(path[max(0, len(path)-digits):], 10, 31)
	if err != nil || n == math.MaxInt32 {
		return 0
	}
	return int32(n)
}

// AdoptWatch moves a watch here from another tree; see watch.Hub.Adopt.
func (t *Tree) AdoptWatch(w tiers.Watcher, path string, scope tiers.Scope, existed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := tiers.Event{Path: path, Zxid: t.zxid}
	if _, ok := w.(tiers.SessionWatcher); ok {
		// A client that has seen this zxid at another member still needs the event, which consumes
		// its watch. Its server would discard an event with a zxid in the client's past.
		now.Zxid = -1
	}
	if z := t.znode(path); z != nil {
		now.ACL, now.Data = z.acl.Entries, z.data
	}
	t.hub.Adopt(w, scope, existed, now)
}

// graftedFields is the number of fields in an encoded znode of a Graft.
const graftedFields = 11

func appendGraft(b []byte, g *Graft) []byte {
	if g == nil {
		return appendNil(b)
	}
	b = appendArray(appendBytes(appendArray(b, 2), g.Settings), len(g.Znodes))
	for i := range g.Znodes {
		z := &g.Znodes[i]
		b = appendString(appendArray(b, graftedFields), z.Path)
		b = appendACL(appendBytes(b, z.Data), z.ACL)
		b = appendInt(appendInt(b, z.Stat.Ctime), z.Stat.Mtime)
		b = appendInt(appendInt(b, int64(z.Stat.Version)), int64(z.Stat.Aversion))
		b = appendInt(appendInt(b, int64(z.Stat.Cversion)), int64(z.Stat.EphemeralOwner))
		b = appendInt(appendFlag(b, z.Container), z.TTL.Milliseconds())
	}
	return b
}

func (r *reader) graft() *Graft {
	r.fields(2)
	g := &Graft{Settings: r.bytes()}
	for n := r.array(graftedFields + 1); n > 0 && r.err == nil; n-- {
		r.fields(graftedFields)
		z := Znode{Path: r.string(), Data: r.bytes(), ACL: r.acl()}
		z.Stat.Ctime, z.Stat.Mtime = r.int(), r.int()
		z.Stat.Version, z.Stat.Aversion = r.int32(), r.int32()
		z.Stat.Cversion, z.Stat.EphemeralOwner = r.int32(), tiers.SessionID(r.int())
		z.Container, z.TTL = r.uint() != 0, r.milliseconds()
		g.Znodes = append(g.Znodes, z)
	}
	return g
}
