package agentclient

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/tiers"
)

// leaseState is an agent's state for one session's lease. sessionTable.mu guards it.
type leaseState struct {
	proxy     lease.Proxy
	heartbeat time.Time // when the holder's latest heartbeat was first due, ignoring retries
	creating  int       // incomplete writes that have started the lease; see claim
}

// SafeUntil implements tiers.SafeSessions.
func (t *sessionTable) SafeUntil(id tiers.SessionID) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.byID[id]; h != nil {
		return h.proxy.Deadline()
	}
	return lease.Unknown()
}

// hasRunningLease reports whether the lease of any session is running.
func (t *sessionTable) hasRunningLease() bool {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, h := range t.byID {
		if h.proxy.Deadline().After(now) {
			return true
		}
	}
	return false
}

// applyReport updates a session's lease from a member's report. sent is the time at which the
// corresponding request was sent.
func (t *sessionTable) applyReport(id tiers.SessionID, sent time.Time, s protocol.LeaseReport) {
	deadline := lease.Unknown()
	switch {
	case s.Certainty >= protocol.CertaintyUnknown:
	case s.Owns:
		deadline = sent.Add(time.Duration(s.For))
	case s.Certainty == protocol.CertaintyKnown:
		deadline = time.Time{}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.byID[id]; h != nil {
		now := time.Now()
		h.proxy.Report(deadline, sent, now)
		// A heartbeat can overtake a create, which its report then does not cover.
		if h.creating > 0 {
			h.proxy.Claim(h.lease.Timeout, now)
		}
	}
}

func (t *sessionTable) isReplicated(path string) bool { return t.c.Contract(path).ReplicatedZxids }

// claim starts a session's lease if w may create an ephemeral znode in the replicated tree.
func (t *sessionTable) claim(w *write) {
	txn := &w.txn
	if !slices.ContainsFunc(txn.Ops, func(op tiers.Op) bool {
		return op.Kind == tiers.OpCreate && op.Mode.IsEphemeral() && t.isReplicated(op.Path)
	}) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.byID[txn.Session]; h != nil {
		h.proxy.Claim(h.lease.Timeout, time.Now())
	}
	if w.holder != nil && !w.claims {
		w.claims = true
		w.holder.creating++
	}
}

// claimAll starts the lease of every session, because a route change may have moved its ephemeral
// znodes to the replicated tree. It also queues a heartbeat, whose response confirms or clears the
// lease.
func (t *sessionTable) claimAll() {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, h := range t.byID {
		h.proxy.Claim(h.lease.Timeout, now)
		t.touched[id] = true
	}
	t.wakeSender()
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
		if h == nil || !h.proxy.AwaitsRenewal(h.heartbeat, h.lease.Timeout, now) {
			continue
		}
		if _, queued := t.touched[h.lease.ID]; !queued {
			t.touched[h.lease.ID] = false
			t.wakeSender()
		}
	}
}
