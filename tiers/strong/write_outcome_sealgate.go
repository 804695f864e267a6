package strong

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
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
	// proposed is set from the proposal of a seal, which may not be in the log yet, until the next
	// barrier. It is guarded by turn.
	proposed bool

	applied *watermark
	raftLog raft.LogStore // set before Raft starts
}

// commit appends a log entry that permanently blocks the write that s identifies, and waits until
// it is applied. It must be called on the leader.
func (g *sealGate) commit(s tree.Sealing) error {
	e := g.engine
	if err := e.awaitOldestLevel(); err != nil {
		return err
	}
	b, err := encode(&tree.Entry{At: e.cfg.Clock().UnixMilli(), Seal: []tree.Sealing{s}}, 0)
	if err != nil {
		return err
	}
	g.turn <- struct{}{}
	f := e.appendEntry(b)
	if s.ByXid() {
		g.syncedTerm, g.proposed = 0, true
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
	term := g.engine.raft.CurrentTerm()
	if term != g.syncedTerm && !g.allSealsApplied(term) {
		// Commit an empty entry as a barrier. Once it is applied, the tree knows every write that
		// earlier entries have blocked.
		if err := g.engine.commit(&tree.Entry{}); err != nil {
			<-g.turn
			return nil, fmt.Errorf(
				"commit a barrier entry before checking for permanently blocked writes: %w", err)
		}
	}
	g.syncedTerm, g.proposed = term, false
	g.tree.ExtendSeals(x)
	return func() { <-g.turn }, nil
}

// maxSealScan is the number of unapplied entries up to which reading them is cheaper than a
// barrier.
const maxSealScan = 16

// allSealsApplied reports whether this member leads in term, and no unapplied entry of its log can
// add a seal. A new leader's first writes then share a commit with its term-start entry. The caller
// must hold g.turn.
func (g *sealGate) allSealsApplied(term uint64) bool {
	if g.proposed || !g.engine.isLeader() {
		return false
	}
	applied, last := g.applied.load(), g.engine.lastIndex()
	if last > applied+maxSealScan {
		return false
	}
	for index := applied + 1; index <= last; index++ {
		var l raft.Log
		if g.raftLog.GetLog(index, &l) != nil || disk.IsPlaceholder(&l) {
			return false
		}
		d := decode(new(tree.EntryDecoder), &l)
		if d.err != nil || d.e != nil && (len(d.e.Seal) > 0 || d.e.Stage != nil) {
			return false
		}
	}
	return g.engine.currentTerm() == term
}
