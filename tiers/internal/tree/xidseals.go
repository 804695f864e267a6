package tree

import (
	"slices"

	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/tiers"
)

// ByXid reports whether s identifies a write by a plain ZooKeeper xid, which is not qualified with
// a connection.
func (s Sealing) ByXid() bool { return requestid.IsXid(s.Request) }

// continuedXid returns the ZooKeeper xid in a connection-qualified request ID. ok is false if the
// ID is not qualified or the client has restarted its xids.
func continuedXid(id tiers.RequestID) (xid tiers.RequestID, ok bool) {
	epoch, xid, qualified := requestid.Split(id)
	return xid, qualified && !epoch.Restarted()
}

// NeedsSealCheck reports whether ExtendSeals could change e.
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

// ExtendSeals replaces the qualified ID of each write in e whose xid is sealed with the plain xid,
// so that members of every release reject the write. Clients that restarted their xids are exempt.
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
