package zkdata

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/tiers"
)

// Special values of ephemeralOwner. A TTL is in the low bits, in milliseconds.
const (
	containerOwner tiers.SessionID = -1 << 63
	ttlOwner       tiers.SessionID = -1 << 56
	ttlMask                        = 1<<40 - 1
)

// kindOf decodes a znode's ephemeralOwner field, which denotes a session, a container or a TTL.
// Live sessions take precedence, because the session IDs from servers with myid 128 or 255 can
// resemble TTLs.
func (t *Tree) kindOf(
	owner tiers.SessionID,
) (session tiers.SessionID, container bool, ttl time.Duration) {
	switch _, live := t.Sessions[owner]; {
	case live:
	case owner == containerOwner:
		return 0, true, 0
	case owner&^ttlMask == ttlOwner, owner&^ttlMask == containerOwner: // the latter is from 3.5.3
		return 0, false, time.Duration(owner&ttlMask) * time.Millisecond
	}
	return owner, false, 0
}

func (t *Tree) znode(n *node) migration.Znode {
	z := migration.Znode{
		Data: n.data, ACL: n.acl, Czxid: n.czxid, Mzxid: n.mzxid, Pzxid: n.pzxid, Ctime: n.ctime,
		Mtime: n.mtime, Version: n.version, Aversion: n.aversion, Creates: n.creates,
	}
	if n.owner != 0 {
		z.Owner, z.Container, z.TTL = t.kindOf(n.owner)
	}
	return z
}

// Export returns a view of the tree, which must not change while the view is in use.
func (t *Tree) Export() *migration.Export {
	return &migration.Export{
		Zxid: t.Zxid, Sessions: t.Sessions,
		Znodes: func(yield func(string, *migration.Znode) bool) {
			for _, path := range slices.Sorted(maps.Keys(t.nodes)) {
				if z := t.znode(t.nodes[path]); !yield(path, &z) {
					return
				}
			}
		},
	}
}

// Features reports whether the tree is from ZooKeeper 3.5 or later, which have containers, and
// whether it has TTL znodes.
func (t *Tree) Features() (containers, ttls bool) {
	containers = t.nodes[configPath] != nil
	for owner := range t.owned {
		_, container, ttl := t.kindOf(owner)
		containers, ttls = containers || container || ttl > 0, ttls || ttl > 0
	}
	return containers, ttls
}

// Scheme is an authentication scheme in an ACL.
type Scheme struct {
	Name string
	// HashSize is the size of a digest entry's hash in bytes, which reveals the algorithm. It is 0
	// for other schemes and for malformed hashes.
	HashSize int
}

// Schemes returns the sorted authentication schemes that the ACLs use.
func (t *Tree) Schemes() []Scheme {
	identities := make(map[tiers.Identity]bool)
	for _, n := range t.nodes {
		for _, entry := range n.acl {
			identities[entry.Who] = true
		}
	}
	schemes := make(map[Scheme]bool)
	for id := range identities {
		s := Scheme{Name: id.Scheme}
		if id.Scheme == identity.Digest {
			s.HashSize = identity.HashSize(id.ID)
		}
		schemes[s] = true
	}
	return slices.SortedFunc(maps.Keys(schemes), func(a, b Scheme) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.HashSize, b.HashSize))
	})
}

// Convert puts the znodes into b as a starting server would serve them: it deletes ephemeral znodes
// without a session, as transaction zxid, and recounts quota usage. Later calls must pass the same
// builder, and transfer only the changes. Convert may run concurrently with Export.
func (t *Tree) Convert(b migration.Builder, zxid tiers.Zxid) {
	var z migration.Znode
	put := func(path string, n *node) {
		if n == nil {
			b.Remove(path)
			return
		}
		z = t.znode(n)
		b.Put(path, &z)
	}
	if t.dirty == nil {
		for path, n := range t.nodes {
			put(path, n)
		}
	}
	for path := range t.dirty {
		put(path, t.nodes[path])
	}
	t.dirty = make(map[string]bool)
	for path, n := range t.adjustments(zxid) {
		put(path, n)
		t.dirty[path] = true
	}
}

// adjustments returns the znodes that Convert changes. A nil value deletes a znode.
func (t *Tree) adjustments(zxid tiers.Zxid) map[string]*node {
	changed := make(map[string]*node)
	for owner, paths := range t.owned {
		if session, _, _ := t.kindOf(owner); session == 0 || t.Sessions[session] != 0 {
			continue
		}
		for path := range paths {
			if parent := t.nodes[tiers.ParentPath(path)]; parent != nil {
				n := *parent
				n.pzxid = zxid
				changed[tiers.ParentPath(path)] = &n
			}
			changed[path] = nil
		}
	}
	if config := t.nodes[configPath]; config != nil {
		// Reset /zookeeper/config except for its ACL. ZooKeeper writes it without transactions, so
		// the files of its servers differ. The content comes from migration.Cluster.Config.
		changed[configPath] = &node{data: []byte{}, acl: config.acl, aversion: config.aversion}
	}
	if len(t.quotaStats) == 0 {
		return changed
	}
	type usage struct{ count, bytes int }
	used := make(map[string]*usage)
	for stats := range t.quotaStats {
		used[strings.TrimSuffix(strings.TrimPrefix(stats, quotaRoot), statsName)] = new(usage)
	}
	for path, n := range t.nodes {
		if now, ok := changed[path]; ok && now == nil {
			continue
		}
		for ; len(path) > 1; path = path[:strings.LastIndexByte(path, '/')] {
			if u := used[path]; u != nil {
				u.count, u.bytes = u.count+1, u.bytes+len(n.data)
			}
		}
	}
	for path, u := range used {
		n := *t.nodes[quotaRoot+path+statsName]
		n.data = fmt.Appendf(nil, "count=%d,bytes=%d", u.count, u.bytes)
		changed[quotaRoot+path+statsName] = &n
	}
	return changed
}
