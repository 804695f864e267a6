package strong

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/order"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

var errReverted = fmt.Errorf("%w: the data directory is an older copy, such as a disk snapshot: the cluster has writes from a start of this member that the directory does not record", ErrCorrupt)

// revertGuard halts a member whose data directory was replaced with an older copy.
//
// Such a member repeats an incarnation, and with it the session IDs and transaction numbers of a
// run that it has forgotten. It would deliver the results of that run's writes to its own clients.
// It has also forgotten votes and acknowledged entries, so it must rejoin like a member that has
// lost its disk.
//
// The evidence is a committed transaction of this member that neither an earlier incarnation nor
// this run can have sent. To keep the two runs apart, a restarted member holds its outbox until it
// has caught up with the leader. The finding is saved, so that a restart does not hide it.
//
// If the forgotten runs committed nothing, there is no evidence, and the member catches up like any
// other follower.
type revertGuard struct {
	*engine
	self   *registration
	outbox *order.Outbox
	stable raft.StableStore
}

// admits reports whether this member may continue after learning that transaction n of the given
// origin is committed. Otherwise it halts the member.
func (g *revertGuard) admits(from tree.Origin, n uint64) bool {
	own := g.self.origin()
	if own.Member == 0 || from.Member != own.Member || from.Incarnation < own.Incarnation ||
		from == own && g.outbox.WasSent(n) {
		return true
	}
	g.disk.Spoil(errReverted, corruptRemedy)
	err := g.disk.Do(disk.OfStable, false, func(*disk.Flight) error {
		return g.stable.Set(storage.RevertedKey, []byte{1})
	})
	if err != nil {
		g.log.Error("failed to mark the data directory as an older copy; do not use it again",
			"err", err, "dir", g.cfg.Dir)
	}
	return false
}

// admitsEntry is like admits for all transactions of a committed entry.
func (g *revertGuard) admitsEntry(e *tree.Entry) bool {
	for i := range e.Batches {
		if b := &e.Batches[i]; !g.admits(b.Origin, b.First+uint64(len(b.Txns))-1) {
			return false
		}
	}
	return true
}

// checkReverted returns ErrCorrupt if revertGuard has halted the member in an earlier run.
func (s *Stores) checkReverted(dir string) error {
	b, err := s.Stable.Get(storage.RevertedKey)
	switch {
	case err != nil && !disk.IsNotFound(err):
		return fmt.Errorf("strong: read the stable store in %s: %w", dir, err)
	case len(b) > 0:
		return fmt.Errorf("strong: open %s: %w", dir, withRemedy(errReverted))
	}
	return nil
}
