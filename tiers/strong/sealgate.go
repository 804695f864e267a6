package strong

import (
	"fmt"

	"github.com/strata-coord/strata/tiers/internal/tree"
)

// sealGate extends a seal of a ZooKeeper xid to client connections that were unknown when the seal
// was committed. (A seal guarantees that a write will never be applied.) The leader checks writes
// from such connections before it proposes them, so the state machine needs no new rule.
//
// Invariant: each such write is checked against every seal that precedes it in the log.
type sealGate struct {
	engine *engine
	tree   *tree.Tree
	turn   chan struct{} // capacity 1; held while a seal or a checked entry is proposed
	// syncedTerm is the term in which tree is known to hold all proposed seals, or 0. It is guarded
	// by turn.
	syncedTerm uint64
}

// commit commits a seal. It must be called on the leader.
func (g *sealGate) commit(s tree.Sealing) error {
	e := g.engine
	b, err := encode(&tree.Entry{At: e.cfg.Clock().UnixMilli(), Seal: []tree.Sealing{s}}, 0)
	if err != nil {
		return err
	}
	g.turn <- struct{}{}
	f := e.raft.Apply(b, e.cfg.Patience)
	if s.ByXid() {
		g.syncedTerm = 0
	}
	<-g.turn
	return e.await(f)
}

// check applies seals by xid to the writes in x. Unless it fails, the caller must call release
// after proposing x.
func (g *sealGate) check(x *tree.Entry) (release func(), err error) {
	if !x.NeedsSealCheck() {
		return func() {}, nil
	}
	g.turn <- struct{}{}
	if term := g.engine.raft.CurrentTerm(); term != g.syncedTerm {
		// Commit an empty entry as a barrier. Once it is applied, so are all earlier seals.
		if err := g.engine.commit(&tree.Entry{}); err != nil {
			<-g.turn
			return nil, fmt.Errorf("wait until earlier outcome lookups are committed: %w", err)
		}
		g.syncedTerm = term
	}
	g.tree.ExtendSeals(x)
	return func() { <-g.turn }, nil
}
