package sessions

import (
	"sync"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/lease/leasefile"
	"github.com/strata-coord/strata/tiers"
)

// Checkpoint persists which sessions own ephemeral znodes in the replicated tree. A member that
// restarts without a quorum may lack its latest log entries, and needs the checkpoint to
// distinguish possible lock holders, which must not continue without a quorum, from clients that own
// nothing in that tree.
type Checkpoint struct {
	path string
	log  Replicated
	// previous is the checkpoint that was saved before the last restart. It is immutable.
	previous lease.Checkpoint
	// saved and next are accessed only by Save, whose calls do not overlap.
	saved tiers.Zxid
	next  lease.Checkpointer

	mu        sync.Mutex
	justEnded []tiers.SessionID // sessions that ended since the last Save; guarded by mu
}

// OpenCheckpoint loads the checkpoint at path. If that fails, it returns an empty, usable
// Checkpoint along with the error.
func OpenCheckpoint(path string, log Replicated) (*Checkpoint, error) {
	previous, err := leasefile.Load[lease.Checkpoint](path)
	c := &Checkpoint{path: path, log: log, previous: previous}
	log.OnSessionEnd(func(id tiers.SessionID) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.justEnded = append(c.justEnded, id)
	})
	c.next = lease.NewCheckpointer(&previous, log.Zxid())
	return c, err
}

// Save writes the checkpoint if the tree has changed. The owners function lists the sessions that
// currently own ephemeral znodes. Calls must not overlap.
func (c *Checkpoint) Save(owners func() []tiers.SessionID) error {
	zxid := caughtUpZxid(c.log)
	if zxid == 0 || zxid == c.saved {
		return nil
	}
	// Read the owners before the ended sessions, so that an owner that expires in between appears
	// in at least one of the lists.
	owning := owners()
	c.mu.Lock()
	ids := c.justEnded
	c.justEnded = nil
	c.mu.Unlock()
	c.next.End(ids, c.log.Zxid())
	if err := leasefile.Save(c.path, c.next.Checkpoint(zxid, owning)); err != nil {
		return err
	}
	c.saved = zxid
	return nil
}

// beforeRestart returns the checkpoint that was saved before the restart, or nil once the member
// has caught up, which makes it obsolete. c may be nil.
func (c *Checkpoint) beforeRestart() *lease.Checkpoint {
	if c == nil || caughtUpZxid(c.log) != 0 {
		return nil
	}
	return &c.previous
}
