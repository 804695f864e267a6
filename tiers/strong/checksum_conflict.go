package strong

import (
	"fmt"
	"slices"

	"github.com/strata-coord/strata/internal/api/divergence"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// conflictRecord keeps a checksum conflict across restarts. A restarted leader could otherwise send
// its snapshot before it has been compared again; see guardedSnapshots. It is not safe for
// concurrent use.
type conflictRecord struct {
	stable disk.Stable
	saved  []string // the members that differ, as stored
}

// loadConflict resumes a saved conflict. It must be called before Raft starts.
func (c *checksums) loadConflict(stable disk.Stable) error {
	c.record.stable = stable
	b, err := stable.Get(storage.ConflictKey)
	if err == nil && len(b) > 0 {
		err = wire.Unmarshal(b, &c.record.saved)
	}
	if err != nil && !disk.IsNotFound(err) {
		return fmt.Errorf("strong: read the saved checksum conflict in %s: %w", c.cfg.Dir, err)
	}
	for _, name := range c.record.saved {
		c.state, c.differing[name] = divergence.Conflict, true
	}
	return nil
}

// saveConflict stores the current conflict, or its end. After an error, the next call retries.
func (c *checksums) saveConflict() {
	var differing []string
	if s := c.status(); s.State == divergence.Conflict {
		differing = s.Differing
	}
	if slices.Equal(differing, c.record.saved) {
		return
	}
	b, err := wire.Marshal(differing)
	if err == nil {
		err = c.record.stable.Set(storage.ConflictKey, b)
	}
	if err != nil {
		c.log.Error("failed to save the state of a checksum conflict; retrying", "err", err)
		return
	}
	c.record.saved = differing
}
