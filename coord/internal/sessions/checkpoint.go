package sessions

import (
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/tiers"
)

// maxCheckpointEnded limits how many ended sessions a checkpoint lists.
const maxCheckpointEnded = 4096

// Checkpoint persists which sessions own ephemeral znodes in the replicated tree. A member that
// restarts without a quorum has only its latest snapshot, and needs the checkpoint to distinguish
// possible lock holders, which must not continue without a quorum, from clients that own nothing in
// that tree.
type Checkpoint struct {
	path string
	log  Replicated
	// previous is the checkpoint that was saved before the last restart. It is immutable.
	previous checkpointRecord
	// saved, floor and ended are accessed only by Save, whose calls do not overlap.
	saved, floor tiers.Zxid
	ended        []endedSession // oldest first

	mu        sync.Mutex
	justEnded []tiers.SessionID // sessions that ended since the last Save; guarded by mu
}

type endedSession struct {
	id tiers.SessionID
	by tiers.Zxid // the session ended at or before this zxid
}

// checkpointRecord is the on-disk form of a Checkpoint. It is valid only for clients whose last
// seen zxid is between Floor and Zxid.
type checkpointRecord struct {
	_msgpack    struct{} `msgpack:",as_array"`
	Floor, Zxid tiers.Zxid
	Owners      []tiers.SessionID // sessions that own ephemeral znodes; sorted
	Ended       []tiers.SessionID // sessions that ended since Floor and may have held locks; sorted
}

// OpenCheckpoint loads the checkpoint at path. If that fails, it returns an empty, usable
// Checkpoint along with the error.
func OpenCheckpoint(path string, log Replicated) (*Checkpoint, error) {
	previous, err := lease.Load[checkpointRecord](path)
	c := &Checkpoint{path: path, log: log, previous: previous, floor: previous.Floor}
	// Keep the previous checkpoint's list of ended sessions. Raft may already have replayed the
	// entries that ended them, in which case the callback below would not see them.
	for _, id := range previous.Ended {
		c.ended = append(c.ended, endedSession{id, previous.Zxid})
	}
	log.OnSessionEnd(func(id tiers.SessionID) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.justEnded = append(c.justEnded, id)
	})
	// Sessions may also have ended unobserved between the previous checkpoint and the current zxid,
	// so the new checkpoint is valid only from this zxid.
	if zxid := log.Zxid(); zxid > previous.Zxid {
		c.floor = zxid
	}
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
	r := checkpointRecord{Zxid: zxid, Owners: owners()}
	c.mu.Lock()
	ids := c.justEnded
	c.justEnded = nil
	c.mu.Unlock()
	now := c.log.Zxid()
	for _, id := range ids {
		c.ended = append(c.ended, endedSession{id, now})
	}
	if excess := len(c.ended) - maxCheckpointEnded; excess > 0 {
		c.floor, c.ended = c.ended[excess-1].by, slices.Clone(c.ended[excess:])
	}
	r.Floor = c.floor
	for _, e := range c.ended {
		r.Ended = append(r.Ended, e.id)
	}
	slices.Sort(r.Owners)
	slices.Sort(r.Ended)
	r.Ended = slices.Compact(r.Ended)
	if err := lease.Save(c.path, &r); err != nil {
		return err
	}
	c.saved = zxid
	return nil
}

// deadline returns until when a session may be treated as alive, according to the checkpoint saved
// before the restart and the client's last seen zxid. See package lease for the special values. The
// checkpoint is obsolete once the member has caught up. c may be nil.
func (c *Checkpoint) deadline(id tiers.SessionID, seen tiers.Zxid) time.Time {
	if c == nil || caughtUpZxid(c.log) != 0 {
		return lease.Unknown()
	}
	r := &c.previous
	if _, owner := slices.BinarySearch(r.Owners, id); owner {
		return lease.Unconfirmed()
	}
	if _, ended := slices.BinarySearch(r.Ended, id); ended || seen < r.Floor || seen > r.Zxid {
		return lease.Unknown()
	}
	return time.Time{}
}
