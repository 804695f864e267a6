package client

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote/internal/protocol"
)

// leaseState is an agent's knowledge of one session's lease. It outlives connections to members.
// sessionTable.mu guards it.
type leaseState struct {
	deadline time.Time // the session cannot expire before this time; see package lease
	// provisional means that the deadline is only an assumption, made when a request to create an
	// ephemeral znode was sent. No member has confirmed it yet.
	provisional bool
	// claimed is the time of the latest evidence that the session owns an ephemeral znode. Only the
	// response to a request sent after that time can clear the lease.
	claimed   time.Time
	answered  time.Time // when the latest answered request was sent
	heartbeat time.Time // when the holder's latest heartbeat was first due, ignoring retries
	verifying bool      // verifyReleased is in flight
}

// newLeaseState returns the initial state after a request of kind k. A session that was attached
// rather than opened may already own znodes.
func newLeaseState(k protocol.Kind) leaseState {
	if k == protocol.KindAttach {
		return leaseState{deadline: lease.Unknown()}
	}
	return leaseState{}
}

// SafeUntil implements tiers.SafeSessions.
func (t *sessionTable) SafeUntil(id tiers.SessionID) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.byID[id]; h != nil {
		return h.deadline
	}
	return lease.Unknown()
}

// applyReport updates a session's lease from a member's report. sent is the time at which the
// corresponding request was sent.
func (t *sessionTable) applyReport(id tiers.SessionID, sent time.Time, s protocol.LeaseReport) {
	t.mu.Lock()
	h := t.byID[id]
	verify := h != nil && h.apply(sent, s)
	t.mu.Unlock()
	if verify {
		t.verifyReleased(h)
	}
}

// apply merges a member's lease report into l. It returns true if the caller must call
// verifyReleased.
func (l *leaseState) apply(sent time.Time, s protocol.LeaseReport) (verify bool) {
	if sent.After(l.answered) {
		l.answered = sent
	}
	switch {
	case s.Certainty >= protocol.CertaintyUnknown:
	case s.Owns:
		if until := sent.Add(time.Duration(s.For)); l.provisional || until.After(l.deadline) {
			l.deadline = until
		}
		l.provisional, l.claimed = false, time.Now()
	case l.deadline.IsZero() || !sent.After(l.claimed):
	case s.Certainty == protocol.CertaintyKnown:
		l.deadline, l.provisional = time.Time{}, false
	case !l.verifying:
		l.verifying = true
		return true
	}
	return false
}

// verifyReleased confirms a report from a member of release 0.2.0 that a session owns no ephemeral
// znodes. Such a member also reports that when it lacks information, so the check uses a read that
// needs a quorum.
func (t *sessionTable) verifyReleased(h *heldSession) {
	sent, p := time.Now(), new(pendingRead)
	p.Then(func(r tiers.Receipt, err error) {
		released := err == nil && !slices.ContainsFunc(r.View.Children, t.isReplicated)
		t.mu.Lock()
		defer t.mu.Unlock()
		h.verifying = false
		// An empty list of ephemeral znodes shows that the session released them only if the lease
		// deadline has not passed. Afterwards, the session may have expired instead.
		if released && (lease.IsUnknown(h.deadline) || time.Now().Before(h.deadline)) {
			h.apply(sent, protocol.LeaseReport{Certainty: protocol.CertaintyKnown})
		}
	})
	q := &tiers.Query{Want: tiers.WantEphemerals, Session: h.lease.ID, Fresh: true}
	t.c.sendQuery(protocol.KindRead, q, 0, "", p)
}

func (t *sessionTable) isReplicated(path string) bool { return t.c.Contract(path).ReplicatedZxids }

// claim starts tracking a session's expiry deadline as soon as a transaction that may create an
// ephemeral znode in the Raft-replicated tree is sent. It cannot wait for the response, which may
// never arrive.
func (t *sessionTable) claim(txn *tiers.Txn) {
	if !slices.ContainsFunc(txn.Ops, func(op tiers.Op) bool {
		return op.Kind == tiers.OpCreate && op.Mode.IsEphemeral() && t.isReplicated(op.Path)
	}) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.byID[txn.Session]; h != nil {
		if h.claimed = time.Now(); h.deadline.IsZero() {
			h.deadline, h.provisional = h.answered.Add(h.lease.Timeout), true
		}
	}
}

// retryUnconfirmed requeues the heartbeats that no quorum has confirmed, for sessions whose lease
// is still running. The agent must retry them itself, because a ZooKeeper client sends no further
// ping while it awaits a response.
func (t *sessionTable) retryUnconfirmed(ids []int64) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range ids {
		h := t.byID[tiers.SessionID(id)]
		if h == nil || !h.deadline.After(now) || h.deadline.Sub(h.heartbeat) >= h.lease.Timeout {
			continue
		}
		if _, queued := t.touched[h.lease.ID]; !queued {
			t.touched[h.lease.ID] = false
			t.wakeSender()
		}
	}
}
