package client

import (
	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/tiers"
)

// nextID returns the ID for the next transmission of w in session. No two transmissions share an
// ID, so an outcome query or seal for one cannot match another. Callers hold dispatcher.mu.
func (w *write) nextID(d *dispatcher, session tiers.SessionID) tiers.RequestID {
	id := w.txn.Request
	switch {
	case session == 0:
		return 0
	case w.request != 0:
		id = requestid.Retry(w.request)
	case requestid.IsXid(id):
		// An xid is normally qualified with the session's epoch to make it unique, but members of
		// release 0.2.0 cannot find a qualified ID by its xid. In epoch 0, no earlier write has
		// used the xid, so send it to them unchanged. That keeps "strata outcome --xid" working
		// there.
		if epoch := d.c.sessions.observeXid(session, id); epoch != 0 || d.qualifyXids {
			id = epoch.Qualify(id)
		}
	}
	if id == 0 {
		return d.requests.Next()
	}
	return id
}

// observeXid records a ZooKeeper xid that a session has used, and returns the session's epoch,
// which advances when its xids restart.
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
