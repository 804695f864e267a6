package tree

import (
	"bytes"

	"github.com/strata-coord/strata/tiers"
)

// dataChange is a change, in the commit in progress, to the data of a path that has a history.
type dataChange struct {
	path     string
	was, now stored // zero if the znode is absent or ephemeral
}

// trackChange notes a change to the znode at path, together with its previous state, if the commit
// should add a version to the znode's history.
func (c *changes) trackChange(path string, was stored) {
	if c.pasts.rule(path) == nil {
		return
	}
	now, _ := c.znodes.get(path)
	if was.exists() && was.kind() == ephemeral {
		was = stored{}
	}
	if now.exists() && now.kind() == ephemeral {
		now = stored{}
	}
	if !sameRevision(was, now) {
		c.steps = append(c.steps, dataChange{path, was, now})
	}
}

// sameRevision reports whether two states of a znode have the same version and data. A zero state
// means that the znode is absent. The version alone is no proof, because a graft can replace the
// data under the same one. Previous versions are stored as deltas from the current data, so a
// history that missed a change could no longer be decoded.
func sameRevision(a, b stored) bool {
	if !a.exists() || !b.exists() {
		return !a.exists() && !b.exists()
	}
	var x, y state
	a.unpack(&x)
	b.unpack(&y)
	return x.version == y.version && (x.data == nil) == (y.data == nil) && bytes.Equal(x.data, y.data)
}

// recordVersions adds a history version for each tracked change of the current commit. The
// transaction, which may be nil, supplies the author of those versions.
func (c *changes) recordVersions(from Origin, by *tiers.Txn) {
	if len(c.steps) == 0 {
		return
	}
	author, note := "", ""
	if by != nil {
		author = string(appendAuthor(nil, c.members[from.Member].Name, by.Caller, c.level))
		note = by.Note
	}
	for i := range c.steps {
		c.addVersion(&c.steps[i], author, note)
	}
	c.pasts.evict(c.level)
}

// initialRevision returns the current revision of a znode that has not changed since history was
// enabled for it.
func initialRevision(z *state) revision {
	return revision{
		number: int64(max(0, z.version)), zxid: max(0, z.mzxid), at: max(0, z.mtime),
		size: len(z.data), null: z.data == nil,
	}
}

func (c *changes) addVersion(x *dataChange, author, note string) {
	var was, now state
	if x.was.exists() {
		x.was.unpack(&was)
	}
	next := revision{zxid: c.zxid, at: c.at, author: author, note: note, deleted: !x.now.exists()}
	if x.now.exists() {
		x.now.unpack(&now)
		next.size, next.null = len(now.data), now.data == nil
	}

	p, known := c.pasts.all.get(x.path)
	if !known {
		if !x.was.exists() {
			next.number = int64(now.version)
			if c.level >= Level6 { // a version that has wrapped is negative; see initialRevision
				next.number = max(0, next.number)
			}
			c.pasts.put(x.path, &pathHistory{current: next, bytes: pastBytes + int64(len(x.path))})
			return
		}
		p = &pathHistory{bytes: pastBytes + int64(len(x.path)), current: initialRevision(&was)}
	}

	next.number = p.current.number + 1
	if x.was.exists() && x.now.exists() { // a restore can advance the version by more than one
		next.number = p.current.number + int64(max(1, now.version-was.version))
	}
	if next.author == p.current.author {
		next.author = p.current.author // share the string's memory
	}

	last := p.current
	if x.was.exists() {
		last.list = x.was.encodedACL()
		if !x.now.exists() {
			next.list = last.list
		}
	}
	f := c.pasts.differ.newFormer(last, author, now.data, was.data)

	// Build a new history, because snapshots and readers use p without the lock.
	q := &pathHistory{current: next, old: make([]*former, 0, len(p.old)+1)}
	q.old = append(append(q.old, p.old...), f)
	q.bytes = p.bytes + f.bytes()
	n := q.overdue(c.pasts.rule(x.path), c.at)
	for _, f := range q.old[:n] {
		q.bytes -= f.bytes()
	}
	clear(q.old[:n]) // the array would otherwise retain the dropped versions
	q.old = q.old[n:]
	c.pasts.put(x.path, q)
}
