package sideband

import (
	"context"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// LeaseRenewal asks to extend the lease of a session that owns an ephemeral znode in the replicated
// tree.
type LeaseRenewal struct {
	ID       tiers.SessionID
	Password []byte
	// Timeout is the length of the lease on which the client wants to rely. If it is 0, the renewer
	// only verifies the owner, and sends no heartbeat.
	Timeout time.Duration
	// Seen is the zxid of a linearizable read that has found the znode during the client's request.
	Seen tiers.Zxid
}

// LeaseRenewer renews sessions without attaching them, and thus without a log entry. It is a
// member's session table, or an agent's client. See docs/internals/sessions.md.
type LeaseRenewer interface {
	// RenewLease has the leader and a quorum confirm one heartbeat of the session, whichever member
	// hosts it. It returns for how long from the call the session cannot expire, which is at most
	// r.Timeout. The heartbeat does not reach custom tiers. The errors are:
	//
	//   - tiers.ErrBadPassword.
	//   - tiers.ErrBadArguments if r.Timeout is above the cluster's maximum.
	//   - tiers.ErrSessionExpired if the session has ended.
	//   - tiers.ErrUnavailable if the renewal is not confirmed. It also matches sessioninfo.ErrEnded
	//     if an administrator has ended the session.
	//   - errors.ErrUnsupported if an agent's member is too old. The caller must attach the session.
	RenewLease(ctx context.Context, r LeaseRenewal) (time.Duration, error)
}
