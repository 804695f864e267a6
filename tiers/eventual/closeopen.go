package eventual

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/tiers"
)

// OpenPaths returns the paths of all znodes with the open ACL, in sorted order.
func (m Importer) OpenPaths() (paths []string) {
	v := m.t.view
	v.mu.RLock()
	for path, z := range v.znodes {
		if z.list() == openList {
			paths = append(paths, path)
		}
	}
	v.mu.RUnlock()
	slices.Sort(paths)
	return paths
}

// DeriveACLs gives each open znode among paths the ACL that it would inherit from its parent now.
// Parents must come first. The creator is unknown, so every client that may create the znode can
// still use it; see [tiers.InheritShared].
func (m Importer) DeriveACLs(paths []string) {
	for batch := range slices.Chunk(paths, restoreBatch) {
		m.t.writer.inherit(batch)
	}
}

func (w *writer) inherit(paths []string) {
	v, now := w.t.view, time.Now()
	v.mu.Lock()
	defer v.mu.Unlock()
	var wrote []*crdt.Record
	for _, path := range paths {
		// Implicit parents derive their ACLs themselves, and a mount point's parent is in another
		// tier.
		z := v.znodes[path]
		if z == nil || z.record == nil || z.list() != openList || path == "/" || v.mounts[path] {
			continue
		}
		parent := v.znodes[tiers.ParentPath(path)]
		if acl := storedACL(parent.list().Inherited(tiers.InheritShared, nil)); acl != nil {
			r := w.set(&tiers.Op{Kind: tiers.OpSetACL, Path: path}, acl, now)
			w.commit(r)
			wrote = append(wrote, r)
		}
	}
	w.t.publish(wrote)
}
