package tree

import (
	"slices"

	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/tiers"
)

// ByXid reports whether s identifies the write to block only by its ZooKeeper xid, without naming
// the connection that sent it.
func (s Sealing) ByXid() bool { return requestid.IsXid(s.Request) }

// continuedXid extracts the ZooKeeper xid from a request ID that combines an xid with a connection.
// ok is false for other IDs, and if the client restarted its xids when it reconnected.
func continuedXid(id tiers.RequestID) (xid tiers.RequestID, ok bool) {
	epoch, xid, qualified := requestid.Split(id)
	return xid, qualified && !epoch.Restarted()
}

// NeedsSealCheck reports whether e contains a ZooKeeper client's write that may have been sealed by
// its xid. If so, the leader must call ExtendSeals before it proposes e.
//
// A caller that has lost the response to a write can query whether it was applied (an outcome
// lookup). If it was not, the lookup seals the write: it commits a record that makes members reject
// the write if it arrives later, so that the result "never applied" stays true.
func (e *Entry) NeedsSealCheck() bool {
	for _, b := range e.Batches {
		for i := range b.Txns {
			if _, ok := continuedXid(b.Txns[i].Request); ok {
				return true
			}
		}
	}
	return false
}

// ExtendSeals makes sure that a write that was blocked by its ZooKeeper xid (see Seal) is rejected,
// whichever connection it arrives on. It replaces the per-connection request ID of each such write
// in e with the plain xid, which members of every release then reject. Clients that restarted their
// xids are exempt.
func (t *Tree) ExtendSeals(e *Entry) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for i := range e.Batches {
		b := &e.Batches[i]
		for j := range b.Txns {
			xid, ok := continuedXid(b.Txns[j].Request)
			if ok && t.writes.sealed(sealKey{Session: b.Txns[j].Session, Request: xid}) {
				b.Txns = slices.Clone(b.Txns) // the sender may still hold the slice
				b.Txns[j].Request = xid
			}
		}
	}
}
