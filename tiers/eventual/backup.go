package eventual

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/store/acltable"
	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/tiers"
)

// restoreBatch is the number of znodes that a restore writes without releasing view.mu.
const restoreBatch = 256

// Persistent returns one state of all znodes that are neither ephemeral nor implicit parents,
// parents first. They must not be modified.
func (m Importer) Persistent() []Imported {
	return m.persistent(func(*crdt.Record) bool { return true })
}

// persistent is like Persistent for the records that include selects. It calls include with
// view.mu held.
func (m Importer) persistent(include func(*crdt.Record) bool) []Imported {
	v := m.t.view
	v.mu.RLock()
	znodes := make([]Imported, 0, len(v.znodes)-v.totals.ephemerals)
	for path, z := range v.znodes {
		if r := z.record; r != nil && r.Session == 0 && include(r) {
			znodes = append(znodes, Imported{
				Path: path, Data: r.Data, ACL: z.list().Entries, Stat: z.stat(),
				Container: r.Container, TTL: time.Duration(r.TTL) * time.Millisecond,
			})
		}
	}
	v.mu.RUnlock()
	slices.SortFunc(znodes, func(a, b Imported) int { return cmp.Compare(a.Path, b.Path) })
	return znodes
}

// CheckRestore returns tiers.ErrNoSpace if this member lacks the capacity to restore znodes.
func (m Importer) CheckRestore(znodes []Imported) error {
	var growth int64
	var newACLs acltable.Table
	v := m.t.view
	for batch := range slices.Chunk(znodes, restoreBatch) {
		v.mu.RLock()
		for i := range batch {
			z := &batch[i]
			if now := v.znodes[z.Path]; now != nil {
				growth += int64(len(z.Data) - len(now.data()))
			} else {
				growth += (&crdt.Record{Path: z.Path, Data: z.Data, ACL: storedACL(z.ACL)}).Footprint()
				if v.acls.Find(z.ACL) == nil {
					newACLs.Share(z.ACL)
				}
			}
		}
		v.mu.RUnlock()
	}
	growth += newACLs.Bytes()
	if growth <= 0 {
		return nil
	}
	return m.CheckSpace(uint64(growth))
}

// Restore creates persistent znodes, or gives existing ones the saved data, ACL and mode. Parents
// must come first. It deletes nothing, so it skips the znodes at and below the path of an ephemeral
// znode, and returns their number. It writes nothing if a znode fails [Imported.Check].
func (m Importer) Restore(znodes []Imported) (skipped int, err error) {
	for i := range znodes {
		if err := znodes[i].Check(); err != nil {
			return 0, fmt.Errorf("eventual: restore %s: %w", znodes[i].Path, err)
		}
	}
	for batch := range slices.Chunk(znodes, restoreBatch) {
		n, err := m.t.writer.restore(batch)
		if err != nil {
			return skipped, fmt.Errorf("eventual: restore %s: %w", batch[0].Path, err)
		}
		skipped += n
	}
	return skipped, nil
}

func (w *writer) restore(znodes []Imported) (skipped int, err error) {
	v, now := w.t.view, time.Now()
	v.mu.Lock()
	defer v.mu.Unlock()
	if w.closed {
		return 0, errClosed
	}
	var wrote []*crdt.Record
	for i := range znodes {
		w.t.hideEndedAt(znodes[i].Path)
		if v.atOrBelowEphemeral(znodes[i].Path) {
			skipped++
		} else if r := w.restoredRecord(&znodes[i], now); r != nil {
			w.commit(r)
			wrote = append(wrote, r)
		}
	}
	w.t.publish(wrote)
	return skipped, nil
}

// atOrBelowEphemeral reports whether the znode at path, or else its closest existing ancestor, is
// ephemeral. The caller must hold v.mu.
func (v *view) atOrBelowEphemeral(path string) bool {
	for ; path != "/"; path = tiers.ParentPath(path) {
		if z := v.znodes[path]; z != nil {
			return z.record != nil && z.record.Session != 0
		}
	}
	return false
}

// restoredRecord returns the record that restores saved, or nil if the znode is unchanged. The
// versions of an existing znode advance. The caller must hold view.mu.
func (w *writer) restoredRecord(saved *Imported, now time.Time) *crdt.Record {
	z, acl, ttl := w.t.view.znodes[saved.Path], storedACL(saved.ACL), saved.TTL.Milliseconds()
	var old *crdt.Record
	if z != nil {
		old = z.record
	}
	if old != nil && bytes.Equal(old.Data, saved.Data) && slices.Equal(old.ACL, acl) &&
		old.Container == saved.Container && old.TTL == ttl {
		return nil
	}
	r := w.next(saved.Path, now)
	r.Data, r.ACL, r.Container, r.TTL = saved.Data, acl, saved.Container, ttl
	r.Ctime, r.Mtime = saved.Stat.Ctime, saved.Stat.Mtime
	r.Version, r.Aversion = max(saved.Stat.Version, 0), max(saved.Stat.Aversion, 0)
	if old != nil {
		r.Created, _ = z.clocks()
		r.Version = restoredVersion(r.Version, old.Version)
		r.Aversion = restoredVersion(r.Aversion, old.Aversion)
	}
	return r
}
