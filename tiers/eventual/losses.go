package eventual

import (
	"cmp"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/internal/store/acltable"
	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/tiers"
)

// maxTombstoneData is the maximum size of the data that is kept in the tombstone of an expired
// ephemeral znode, so that a member can report it after a restart or after missing its last change.
const maxTombstoneData = 2 << 10

// deliberate reports whether r is a tombstone that a client requested, by a delete or by closing
// its session.
func deliberate(r *crdt.Record) bool {
	return r.Deleted && (r.Cause == crdt.Closed || r.Session == 0 && r.Cause != crdt.Reaped)
}

// setCause records in new tombstones why their znodes were deleted. They must not have been
// committed yet.
func setCause(tombstones []*crdt.Record, cause crdt.Cause) {
	for _, r := range tombstones {
		r.Cause = cause
		if !suspended(r) {
			r.Data = nil
		}
	}
}

// recordLoss adds the ephemeral znode r to the list of expired znodes that tiers.WantLosses reads,
// unless a client deleted it or closed its session. It is called when r's path stops being visible,
// before the znode is pruned. If news of a deliberate close arrives only later, with the tombstone,
// updateLoss removes the entry. The caller must hold v.mu.
func (v *view) recordLoss(r *crdt.Record, acl *access.List) {
	if now := v.records.Of(r.Path, r.Session); now == nil || deliberate(now) {
		return
	}
	if v.register != nil && v.register.Closed(tiers.SessionID(r.Session)) {
		return
	}
	dir, name := tiers.SplitPath(r.Path)
	parent := v.znodes[dir]
	l := tiers.Loss{
		Name: name, Time: time.Now(), Data: r.Data, Siblings: len(parent.extra().kids) - 1,
	}
	if l.Data == nil {
		l.Data = []byte{}
	}
	v.losses.Add(dir, l, acl, parent.list())
}

// updateLoss applies the record r of an invisible znode, which has replaced the record old, to the
// table of lost znodes. The znode's last change, such as a failed health check, can arrive after
// its expiry, in a hidden record or in the tombstone. The caller must hold v.mu.
func (v *view) updateLoss(old, r *crdt.Record) {
	switch {
	case deliberate(r) && old != nil && deliberate(old) && old.Created == r.Created:
		// r repeats a known deletion, so any loss at its path is that of a later znode.
	case deliberate(r):
		v.losses.Deleted(r.Path)
	case v.records.Get(r.Path) == r && (old == nil || old.Changed < r.Changed):
		v.losses.Correct(r.Path, r.Data)
	}
}

// repairExpiry handles a tombstone r for an expired znode, which has replaced the record old. Any
// member can write such a tombstone, and one that has just been partitioned writes it from an
// outdated record. If old holds a later change, repairExpiry returns a tombstone that restores that
// change, and otherwise nil. The caller must hold view.mu and commit the returned record.
func (w *writer) repairExpiry(old, r *crdt.Record, now time.Time) *crdt.Record {
	if old == nil || !old.Whole || !r.Whole || r.Session == 0 || deliberate(r) {
		return nil
	}
	if old.Session == 0 || old.Changed <= r.Changed {
		return nil
	}
	x := w.tombstone(r, now)
	x.Cause, x.Data = old.Cause, tombstoneData(old)
	x.Version, x.Created, x.Changed = old.Version, old.Created, old.Changed
	x.Clock = max(x.Clock, x.Changed)
	return x
}

// tombstoneData returns the data that the tombstone of r keeps.
func tombstoneData(r *crdt.Record) []byte {
	if len(r.Data) > maxTombstoneData {
		return nil
	}
	return r.Data
}

// restoreLosses rebuilds the table of lost ephemeral znodes from the journal's tombstones, so that
// after a restart expired znodes are not mistaken for deliberately deleted ones. The caller must
// hold v.mu.
func (v *view) restoreLosses() {
	var tombstones []*crdt.Record
	for r := range v.records.All {
		if r.Deleted && v.znodes[r.Path] == nil && v.records.Get(r.Path) == r {
			tombstones = append(tombstones, r)
		}
	}
	slices.SortFunc(tombstones, func(a, b *crdt.Record) int { return cmp.Compare(a.Clock, b.Clock) })
	// Estimate how many siblings each expired znode had (tiers.Loss.Siblings) by counting every
	// ephemeral sibling that was removed later. Service discovery keeps listing expired instances
	// if a large fraction expired together, and an overestimate only makes that less likely.
	later := make(map[string]int)
	for _, r := range tombstones {
		if r.Owner() != 0 {
			later[tiers.ParentPath(r.Path)]++
		}
	}
	var acls acltable.Table
	for _, r := range tombstones {
		dir, name := tiers.SplitPath(r.Path)
		if r.Owner() != 0 {
			later[dir]--
		}
		parent := v.znodes[dir]
		if parent == nil || r.Session == 0 || deliberate(r) {
			continue
		}
		if created, _ := parent.clocks(); created > r.Clock {
			continue // the parent has been deleted since
		}
		v.losses.Add(dir, tiers.Loss{
			Name: name, Time: time.UnixMilli(int64(r.Clock >> 16)), Data: r.Data,
			Siblings: len(parent.extra().kids) + later[dir],
		}, cmp.Or(acls.Compile(r.ACL), openList), parent.list())
	}
}

// readLosses returns the ephemeral children of a znode that recently expired, for a
// tiers.WantLosses query. The caller must hold v.mu.
func (v *view) readLosses(path string, caller []tiers.Identity) ([]tiers.Loss, error) {
	var losses []tiers.Loss
	var ok bool
	if z := v.znodes[path]; z != nil {
		losses, ok = v.losses.List(path, z.list(), caller)
	} else {
		losses, ok = v.losses.ListDeleted(path, v.ancestorACL, caller)
	}
	if !ok {
		return nil, tiers.ErrNoAuth
	}
	return losses, nil
}

// ancestorACL returns the ACL of the nearest existing ancestor of path. The caller must hold v.mu.
func (v *view) ancestorACL(path string) *access.List {
	for {
		path = tiers.ParentPath(path)
		if z := v.znodes[path]; z != nil {
			return z.list()
		}
	}
}
