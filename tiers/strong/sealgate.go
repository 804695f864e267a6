package strong

import (
	"fmt"

	"github.com/strata-coord/strata/tiers/internal/tree"
)

// sealGate enforces seals on the leader. A seal is a log entry that guarantees that a write with an
// unknown outcome will never be applied. If it names only a ZooKeeper xid, the write could still
// arrive on a client connection that was unknown at the time. The leader checks for such writes
// before it proposes them, so the state machine needs no new rule.
//
// Invariant: each such write is checked against every seal that precedes it in the log.
type sealGate struct {
	engine *engine
	tree   *tree.Tree
	turn   chan struct{} // capacity 1; held while a seal or a checked entry is proposed
	// syncedTerm is the term in which this leader has confirmed that its tree contains all earlier
	// seals (log entries that permanently block a write), or 0. It is guarded by turn.
	syncedTerm uint64
}

// commit appends a log entry that permanently blocks the write that s identifies, and waits until
// it is applied. It must be called on the leader.
func (g *sealGate) commit(s tree.Sealing) error {
	e := g.engine
	b, err := encode(&tree.Entry{At: e.cfg.Clock().UnixMilli(), Seal: []tree.Sealing{s}}, 0)
	if err != nil {
		return err
	}
	g.turn <- struct{}{}
	f := e.appendEntry(b)
	if s.ByXid() {
		g.syncedTerm = 0
	}
	<-g.turn
	return e.await(f)
}

// check marks the writes in x that were permanently blocked by their ZooKeeper xid, so that every
// member rejects them. Unless it fails, the caller must call release after proposing x.
func (g *sealGate) check(x *tree.Entry) (release func(), err error) {
	if !x.NeedsSealCheck() {
		return func() {}, nil
	}
	g.turn <- struct{}{}
	if term := g.engine.raft.CurrentTerm(); term != g.syncedTerm {
		// Commit an empty entry as a barrier. Once it is applied, the tree knows every write that
		// earlier entries have blocked.
		if err := g.engine.commit(&tree.Entry{}); err != nil {
			<-g.turn
			return nil, fmt.Errorf(
				"commit a barrier entry before checking for permanently blocked writes: %w", err)
		}
		g.syncedTerm = term
	}
	g.tree.ExtendSeals(x)
	return func() { <-g.turn }, nil
}
