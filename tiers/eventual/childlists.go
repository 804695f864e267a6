package eventual

import (
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual/crdt"
)

// Records carry a count of the changes to their parent's child list (see crdt.Map.Children), so
// that all members report the same Cversion and Pzxid. A member can observe a change before a
// record accounts for it. For example, the ephemeral znodes of an ended session are hidden before
// their tombstones arrive. The member then counts the change locally and waits for the record.

const (
	// publishChangesAfter is how long a member waits for a record that accounts for a child list
	// change before it publishes the change itself.
	publishChangesAfter = 10 * time.Second
	// changesName is the name of a placeholder child that never exists. Its tombstone carries the
	// count of child list changes that no other record accounts for.
	changesName = ".changes"
)

// recount updates the child list change counters of z from the replicated records. The caller must
// hold v.mu.
func (v *view) recount(path string, z *znode) {
	now := v.records.Children(path)
	if z.ext == nil && now == (crdt.Changes{}) {
		return
	}
	m := z.ensureExtra()
	if now.Count > m.changes {
		v.precounted[path] += now.Count - m.changes
		m.changes = now.Count
	}
	if now.Count == m.changes {
		m.mark = now.Mark
		delete(v.unpublished, path)
	}
	m.listClock = max(m.listClock, now.Clock)
}

// listChanged accounts for one change to the child list of z. r is the record that caused the
// change, or nil if there is none. The caller must hold v.mu.
func (v *view) listChanged(path string, z *znode, r *crdt.Record) {
	m := z.ensureExtra()
	switch {
	case r != nil && !r.Whole:
		m.uncounted++
		m.listClock = max(m.listClock, r.Clock)
	case v.precounted[path] > 0:
		v.precounted[path]--
	default: // no record accounts for this change yet
		m.changes++
		m.mark = 0
		if _, ok := v.unpublished[path]; !ok {
			v.unpublished[path] = time.Now()
		}
	}
	m.sorted.Store(nil)
}

// hides reports whether any child of path is a hidden ephemeral znode. The caller must hold v.mu.
func (v *view) hides(path string) bool {
	for _, sessions := range v.hidden {
		for session := range sessions {
			for child := range v.owned.by(session) {
				if tiers.ParentPath(child) == path {
					return true
				}
			}
		}
	}
	return false
}

// publishListChanges returns placeholder tombstones for child list changes that this member has
// counted but that no record accounts for. This happens when a host's znodes were hidden and then
// restored, or when a crash lost the counting records. The work is staggered by rank. The caller
// must hold view.mu and commit the returned records.
func (w *writer) publishListChanges(rank int, now time.Time) (rs []*crdt.Record) {
	v := w.t.view
	for path, since := range v.unpublished {
		if now.Sub(since) < publishChangesAfter+time.Duration(rank)*rankDelay {
			continue
		}
		if v.hides(path) { // the hidden child's tombstone may yet account for the change
			v.unpublished[path] = now
			continue
		}
		delete(v.unpublished, path)
		r := w.next(strings.TrimSuffix(path, "/")+"/"+changesName, now)
		r.Deleted, r.Ended, r.Created, r.Changed = true, -1, 0, 0
		r.ListChange = v.znodes[path].extra().changes - v.records.Children(path).Count
		rs = append(rs, r)
	}
	return rs
}
