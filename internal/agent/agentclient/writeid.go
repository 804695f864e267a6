package agentclient

import (
	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/tiers"
)

// nextID returns the request ID for the next transmission of the write w in the given session. No
// two transmissions share an ID, so looking up or barring one attempt cannot affect another. The
// caller must hold dispatcher.mu.
func (w *write) nextID(d *dispatcher, session tiers.SessionID) tiers.RequestID {
	id := w.txn.Request
	switch {
	case session == 0:
		return 0
	case w.request != 0:
		id = requestid.Retry(w.request)
	case requestid.IsXid(id):
		// ZooKeeper clients reuse request numbers (xids) after reconnecting, so the ID combines the
		// xid with a count of such restarts, the epoch.
		id = d.c.sessions.observeXid(session, id).Qualify(id)
	}
	if id == 0 {
		return d.requests.Next()
	}
	return id
}

// observeXid records a ZooKeeper request number (xid) that a session has used. It returns the
// session's epoch: a counter that advances whenever the client restarts its numbering.
func (t *sessionTable) observeXid(id tiers.SessionID, xid tiers.RequestID) requestid.Epoch {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.byID[id]
	if h == nil { // the client has disconnected
		xids := requestid.Resumed()
		return xids.Epoch()
	}
	h.xids.Observe(xid)
	return h.xids.Epoch()
}
