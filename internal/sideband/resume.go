package sideband

import (
	"context"
	"time"

	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/tiers"
)

// ResumeRequest asks to resume one session. Its first fields are the arguments of
// tiers.SeenSessions.AttachSeen, and the values that its context would carry.
type ResumeRequest struct {
	Seen       tiers.Zxid
	ID         tiers.SessionID
	Password   []byte
	Timeout    time.Duration
	Disconnect func(error)
	Connection Connection
	Client     *sessioninfo.Record // may be nil

	// Done receives the result. It is called exactly once, possibly concurrently with that of other
	// requests, and must not block.
	Done func(ResumeResult)
}

// ResumeResult is the outcome of a ResumeRequest.
type ResumeResult struct {
	Lease tiers.Lease
	// Local is set if the session is known to own no ephemeral znode in any tier.
	Local bool
	Err   error
}

// BatchResumer is a session table that resumes many sessions at the cost of few. An agent that
// fails over moves all its sessions at the same time, and each move needs the member to catch up
// with the leader and to query the other members. The requests of a batch share those steps.
type BatchResumer interface {
	// AttachAll resumes each session as AttachSeen would, and returns when all have their results.
	// A request that must wait, for example for a member that does not respond, delays no other.
	AttachAll(ctx context.Context, requests []ResumeRequest)
}
