package remote

import (
	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/tiers"
)

// nextID returns the ID for the next transmission of w in session. No two transmissions share
// an ID, so an outcome query or seal for one cannot match another. Callers hold c.mu.
func (w *write) nextID(c *Client, session tiers.SessionID) tiers.RequestID {
	id := w.txn.Request
	switch {
	case session == 0:
		return 0
	case w.request != 0:
		id = requestid.Retry(w.request)
	case requestid.IsXid(id):
		// Members of 0.2.0 cannot find a qualified ID by its xid. In epoch 0 no earlier write has
		// used the xid, so they get it unchanged and "strata outcome --xid" keeps working there.
		if epoch := c.table.observeXid(session, id); epoch != 0 || c.qualifyXids {
			id = epoch.Qualify(id)
		}
	}
	if id == 0 {
		return c.requests.Next()
	}
	return id
}

// observeXid records an xid of a session and returns its epoch.
func (t *table) observeXid(id tiers.SessionID, xid tiers.RequestID) requestid.Epoch {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.sessions[id]
	if h == nil { // the client has disconnected
		xids := requestid.Resumed()
		return xids.Epoch()
	}
	h.xids.Observe(xid)
	return h.xids.Epoch()
}

// mayBeEarlierWrite protects agents of 0.2.0, which settle a ZooKeeper client's write by its plain
// xid. If the agent had seen the zxid of o before it failed over, o may be the outcome of a write
// that was acknowledged on the client's previous connection.
func (g *guest) mayBeEarlierWrite(q *outcomeQuery, o *tiers.Outcome) bool {
	decided := o.Fate == tiers.FateApplied || o.Fate == tiers.FateFailed
	if !decided || !requestid.IsXid(tiers.RequestID(q.Request)) {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	l, held := g.leases[g.held[tiers.SessionID(q.Session)]]
	return held && !l.counts && o.Zxid <= l.seen
}
