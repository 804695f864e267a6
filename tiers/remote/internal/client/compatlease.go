package client

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote/internal/protocol"
)

// verifyReleased confirms a report from a member of release 0.2.0 that a session owns no ephemeral
// znodes. Such a member also reports that when it lacks information, so the check uses a read that
// needs a quorum. reported is when the request that got the report was sent.
func (t *sessionTable) verifyReleased(id tiers.SessionID, reported time.Time) {
	t.mu.Lock()
	h := t.byID[id]
	if h == nil || h.verifying || !h.proxy.Releasable(reported) {
		t.mu.Unlock()
		return
	}
	h.verifying = true
	t.mu.Unlock()
	sent, p := time.Now(), new(pendingRead)
	p.Then(func(r tiers.Receipt, err error) {
		released := err == nil && !slices.ContainsFunc(r.View.Children, t.isReplicated)
		t.mu.Lock()
		defer t.mu.Unlock()
		h.verifying = false
		// An empty list of ephemeral znodes shows that the session released them only if the lease
		// deadline has not passed. Afterwards, the session may have expired instead.
		now, deadline := time.Now(), h.proxy.Deadline()
		if released && (lease.IsUnknown(deadline) || now.Before(deadline)) {
			h.proxy.Report(time.Time{}, sent, now)
		}
	})
	q := &tiers.Query{Want: tiers.WantEphemerals, Session: id, Fresh: true}
	t.c.sendQuery(protocol.KindRead, q, 0, "", p)
}
