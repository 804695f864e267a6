package strong

import (
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/wire"
)

// methods returns what this member answers to others.
func (t *Tier) methods() map[byte]peernet.Method {
	methods := map[byte]peernet.Method{
		methodForward:    {Ordered: true, Idle: true, Handle: accepting(t.proposer.handle)},
		methodReadIndex:  {Handle: serving(t.readIndex.serve)},
		methodTerm:       {Ordered: true, Handle: answering(t.term)},
		methodHeartbeats: {Ordered: true, Handle: answering(t.heartbeats.handle)},
		methodHeard:      {Handle: answering(t.expiry.handleHeard)},
		methodRegister:   {Handle: accepting(t.self.handle)},
		methodCommitted:  {Ordered: true, Handle: accepting(t.notifier.handle)},
		methodLeads:      {Ordered: true, Handle: answering(t.elections.handleLeads)},
		methodHold:       {Handle: serving(t.elections.handleHold)},
		methodPreVote:    {Handle: serving(t.elections.handlePreVote)},
		methodSeal:       {Handle: accepting(t.seals.handle)},
		methodGiven:      {Ordered: true, Handle: answering(t.seals.handleGiven)},
		methodCampaign:   {Handle: serving(t.elections.handleCampaign)},
		methodVouch:      {Handle: accepting(t.self.handleVouch)},
		methodStage:      {Handle: serving(t.restores.handle)},
		methodTrace:      {Handle: accepting(t.traces.handle)},
	}
	for id, m := range methods {
		m.Handle = t.self.admission.guard(m.Handle)
		methods[id] = m
	}
	// The leader polls the status of a member that it is about to add.
	methods[methodStatus] = peernet.Method{Handle: answering(t.handleStatus)}
	return methods
}

func (t *Tier) handleStatus([]byte) ([]byte, error) {
	s := t.peerStatus()
	return wire.Marshal(s, s.CertificateExpired)
}

func (t *Tier) peerStatus() *PeerStatus {
	cert, ca := t.cfg.Port.Certificates().Expiry()
	expired := func(at time.Time) bool { return !at.IsZero() && time.Now().After(at) }
	return &PeerStatus{
		Term: t.raft.CurrentTerm(), LastIndex: t.raft.LastIndex(), Applied: t.applied.now(),
		Disk: t.space.trouble(), CertificateExpired: expired(cert) || expired(ca),
	}
}
