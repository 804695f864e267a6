package strong

import (
	"context"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/wire"
)

// methods returns the handlers for the RPCs that this member serves to other members.
func (t *Tier) methods() map[byte]peernet.Method {
	methods := map[byte]peernet.Method{
		methodForward: {Ordered: true, Idle: true, Handle: ackHandler(t.proposer.handle)},
		methodReadIndex: {
			Handle: blockingHandler(t.readIndex.serve), Quick: t.readIndex.confirmByRequest,
		},
		methodLeaderState:    {Ordered: true, Handle: replyHandler(t.readIndex.handleLeaderState)},
		methodTerm:           {Ordered: true, Handle: replyHandler(t.handleTerm)},
		methodHeartbeats:     {Ordered: true, Handle: replyHandler(t.heartbeats.handle)},
		methodRelay:          {Handle: blockingHandler(t.heartbeats.handleRelay)},
		methodLastSeen:       {Handle: replyHandler(t.expiry.handleLastSeen)},
		methodTerminate:      {Handle: replyHandler(t.expiry.handleTerminate)},
		methodTimeReport:     {Handle: replyHandler(t.reaper.time.handleReport)},
		methodRegister:       {Handle: ackHandler(t.self.handle)},
		methodCommitted:      {Ordered: true, Handle: ackHandler(t.notifier.handle)},
		methodProbe:          {Ordered: true, Handle: replyHandler(t.elections.handleProbe)},
		methodLongPoll:       {Handle: blockingHandler(t.elections.handleLongPoll)},
		methodPreVote:        {Handle: blockingHandler(t.elections.handlePreVote)},
		methodSeal:           {Handle: ackHandler(t.seals.handle)},
		methodLastWrite:      {Ordered: true, Handle: replyHandler(t.seals.handleLastWrite)},
		methodCampaign:       {Handle: blockingHandler(t.elections.handleCampaign)},
		methodVerifyIdentity: {Handle: ackHandler(t.self.handleVerifyIdentity)},
		methodStage:          {Handle: blockingHandler(t.restores.handle)},
		methodLastStage:      {Handle: blockingHandler(t.restores.handleLastStep)},
		methodRestoreAlive:   {Handle: ackHandler(t.restores.handleKeepalive)},
		methodTrace:          {Handle: ackHandler(t.traces.handle)},
		methodChecksum:       {Handle: blockingHandler(t.checksums.handle)},
		methodListing:        {Handle: blockingHandler(t.listings.handle)},
	}
	// confirmByRequest needs no guard, because only an admitted member can be the leader.
	for id, m := range methods {
		m.Handle = t.self.admission.guard(m.Handle)
		methods[id] = m
	}
	// Answer status requests even before this member's identity is verified, because the leader
	// polls a member before adding it.
	methods[methodStatus] = peernet.Method{Handle: blockingHandler(t.handleStatus)}
	return methods
}

func (t *Tier) handleStatus(ctx context.Context, _ []byte) ([]byte, error) {
	t.elections.reportUnhealthy(ctx)
	s := t.peerStatus()
	return wire.Marshal(s, s.CertificateExpired, s.Diverged, t.cfg.Clock().UnixMilli())
}

func (t *Tier) peerStatus() *PeerStatus {
	s := &PeerStatus{
		Term: t.raft.CurrentTerm(), LastIndex: t.raft.LastIndex(), Applied: t.applied.load(),
		Disk: t.space.diskStatus(), CertificateExpired: t.certificateExpired(),
	}
	if t.diverged() != nil {
		s.Diverged, s.Disk = true, "the replica has diverged"
	}
	return s
}

// certificateExpired reports whether this member's certificate or its CA has expired.
func (e *engine) certificateExpired() bool {
	cert, ca := e.cfg.Port.Certificates().Expiry()
	expired := func(at time.Time) bool { return !at.IsZero() && time.Now().After(at) }
	return expired(cert) || expired(ca)
}
