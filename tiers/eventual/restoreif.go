package eventual

import (
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/tiers"
)

// RestoreIf is like [Importer.Restore] for one znode, provided that this member's replica still has
// the data and ACL that seen describes. A zero seen stands for a missing znode, an implicit parent
// or a mount point that was never written. It returns tiers.ErrBadVersion if the znode has changed,
// and tiers.ErrEphemeral at or below an ephemeral znode.
func (m Importer) RestoreIf(saved *Imported, seen tiers.Stat) error {
	if err := saved.Check(); err != nil {
		return err
	}
	if err := m.CheckRestore([]Imported{*saved}); err != nil {
		return err
	}
	v, w := m.t.view, m.t.writer
	v.mu.Lock()
	defer v.mu.Unlock()
	if w.closed {
		return fmt.Errorf("eventual: restore %q: %w", saved.Path, errClosed)
	}
	m.t.hideEndedAt(saved.Path)
	var now tiers.Stat
	if z := v.znodes[saved.Path]; z != nil && z.record != nil {
		now = z.stat()
	}
	switch {
	case now.Czxid != seen.Czxid, now.Mzxid != seen.Mzxid, now.Aversion != seen.Aversion:
		return tiers.ErrBadVersion
	case v.atOrBelowEphemeral(saved.Path):
		return fmt.Errorf("eventual: restore %q: %w", saved.Path, tiers.ErrEphemeral)
	}
	if r := w.restoredRecord(saved, time.Now()); r != nil {
		w.commit(r)
		m.t.publish([]*crdt.Record{r})
	}
	return nil
}
