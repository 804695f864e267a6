package mirror

import (
	"errors"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// absences holds the znodes that a member has recently reported as deleted or missing, in a tree
// without replicated zxids. A cache that lacks such a znode satisfies its barrier, but may predate
// its creation. It must serve no reads while it passes through the states that contain the znode.
type absences struct {
	known        map[string]time.Time // when each absence was last reported
	contradicted bool                 // the cache contains one of these znodes
}

// recordAbsence records that a member has no znode at path. The caller must then add a barrier.
func (c *Copy) recordAbsence(path string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.absences.known == nil {
		c.absences.known = make(map[string]time.Time)
	}
	c.absences.known[path] = time.Now()
}

// checkAbsences compares the absences with an updated cache, and forgets those that are older than
// its state. The caller must hold c.mu.
func (c *Copy) checkAbsences() {
	a := &c.absences
	a.contradicted = false
	for path, known := range a.known {
		if c.isFreshAfter(known) {
			delete(a.known, path)
		} else if c.nodes[path] != nil {
			a.contradicted = true
		}
	}
	if len(a.known) == 0 {
		a.known = nil // release the memory
	}
}

// recordUndated records the results of txn that have no Stat to compare with the cache: deletions
// and failures. txn must belong to a tree without replicated zxids.
func (t *Tier) recordUndated(txn *tiers.Txn, r *tiers.Receipt, err error) {
	for i := range min(len(txn.Ops), len(r.Results)) {
		op := &txn.Ops[i]
		if err == nil && op.Kind != tiers.OpDelete {
			continue
		}
		if txn.Session != 0 { // zero would send the reads of all sessions to the member
			t.marks.requireFresh(txn.Session, false)
		}
		absent := err == nil || errors.Is(r.Results[i].Err, tiers.ErrNoNode)
		if c := t.mirror.Find(op.Path); c != nil && absent {
			c.recordAbsence(op.Path)
		}
	}
}
