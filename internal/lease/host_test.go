package lease

import (
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// memberModel is a member that drives a Host and a Checkpointer as the session table does.
type memberModel struct {
	*clusterModel
	applied  tiers.Zxid
	caughtUp bool
	asOf     time.Time

	host       *Host // nil if the member does not host the session
	connected  bool
	arrived    time.Time  // when the client attached
	presented  tiers.Zxid // the highest zxid with which it did
	granted    time.Duration
	renewed    time.Time // as the Host is given it, which includes an uncommitted open
	confirmed  time.Time // the latest committed value of renewed
	generation int
	unlisted   bool     // the session must be registered
	submitting bool     // a registration is in flight
	creating   int      // creates in flight
	outbox     []func() // uncommitted entries, in order

	previous, file *Checkpoint
	checkpointer   Checkpointer
}

func TestHostLeaseStaysSafeInRandomizedModel(t *testing.T) {
	runModel(t, func(w *clusterModel) ([]step, func()) {
		m := &memberModel{
			clusterModel: w, host: new(Host), connected: true, granted: modelTimeout, file: new(Checkpoint),
		}
		m.catchUp()
		return []step{
			{"create", 2, m.create},
			{"unlock", 1, w.unlock},
			{"commit", 3, m.commitNext},
			{"time out", 1, m.timeOut},
			{"heartbeat", 2, m.heartbeat},
			{"attach", 3, m.attach},
			{"register", 1, m.register},
			{"tick", 2, m.tick},
			{"apply one entry", 2, func() { m.apply(min(m.applied+1, w.zxid())) }},
			{"catch up", 1, m.catchUp},
			{"leave", 2, func() { m.connected = false; w.visitOtherServer() }},
			{"save", 2, m.save},
			{"restart", 1, m.restart},
			{"settle", 1, m.settle},
		}, m.check
	})
}

func (m *memberModel) replica() Replica {
	s := m.log[m.applied]
	return Replica{m.caughtUp, m.asOf, m.applied, s.locks > 0, s.ended}
}

func (m *memberModel) apply(zxid tiers.Zxid) {
	if m.log[zxid].ended && !m.log[m.applied].ended {
		ended := []tiers.SessionID{modelSession}
		if m.oneIn(8) { // push the session out of the next checkpoint
			ended = append(ended, slices.Repeat([]tiers.SessionID{2}, maxCheckpointEnded)...)
		}
		m.checkpointer.End(ended, zxid)
	}
	m.applied = zxid
}

func (m *memberModel) catchUp() {
	m.apply(m.zxid())
	m.caughtUp, m.asOf, m.previous = true, m.now, nil
}

func (m *memberModel) deadline() time.Time {
	m.unlisted = m.host.Verify(m.replica()) || m.unlisted
	return m.host.Deadline(modelSession, m.renewed, m.granted, m.previous)
}

// attach resumes the session without waiting for a quorum, sometimes with another timeout.
func (m *memberModel) attach() {
	if m.host == nil {
		m.host = new(Host)
	}
	if m.oneIn(3) {
		m.host.ChangeTimeout(m.granted)
		m.granted = modelTimeout/2 + m.upTo(modelTimeout)
	}
	m.presented, m.arrived = max(m.presented, m.seen), m.now
	if m.oneIn(20) { // a zxid that this cluster has not issued
		m.presented += 1000
	}
	m.host.Attach(m.now, m.presented)
	m.connected, m.unlisted, m.generation = true, true, m.generation+1
}

func (m *memberModel) register() {
	if m.host == nil || !m.unlisted || m.submitting {
		return
	}
	m.submitting = true
	timeout, sent, generation := m.granted, m.now, m.generation
	m.outbox = append(m.outbox, func() {
		if m.submitting = false; m.commit(0) {
			m.timeout = timeout
			m.renew()
			m.catchUp()
			m.host.Register(timeout, m.replica().Owns, generation == m.generation)
			m.renewed, m.unlisted = later(m.renewed, sent), generation != m.generation
			m.confirmed = sent
		}
	})
}

func (m *memberModel) create() {
	if !m.connected {
		return
	}
	if m.oneIn(2) { // a member without a quorum postpones the registration
		m.register()
	}
	m.deadline()
	m.host.BeginCreate()
	m.creating++
	if m.renewed.IsZero() { // the first create opens the session in the log
		m.renewed = m.now
		m.outbox = append(m.outbox, func() { m.renew() })
	}
	generation := m.generation
	m.outbox = append(m.outbox, func() {
		first := m.state().locks == 0 && !m.host.Inherited()
		ok := m.connected && generation == m.generation && m.commit(1)
		m.catchUp()
		m.check() // the replica shows the znode before the create completes
		m.host.FinishCreates(1, ok)
		m.creating--
		if ok {
			m.held, m.seen, m.confirmed = m.held+1, m.zxid(), m.renewed
			if d := m.deadline(); IsUnknown(d) || first && d.Before(m.renewed) {
				m.fail("deadline after a successful create = %v, want a running lease", d)
			}
		}
	})
}

// timeOut fails all uncommitted entries for lack of a leader.
func (m *memberModel) timeOut() {
	if m.host != nil && m.confirmed.IsZero() {
		m.host.FinishCreates(int32(m.creating), false)
		m.outbox, m.creating, m.submitting, m.renewed = nil, 0, false, time.Time{}
	}
}

func (m *memberModel) commitNext() {
	if len(m.outbox) > 0 {
		next := m.outbox[0]
		m.outbox = m.outbox[1:]
		next()
	}
}

func (m *memberModel) heartbeat() {
	if m.connected && !m.unlisted && !m.renewed.IsZero() && m.renew() {
		m.renewed, m.confirmed = m.now, m.now
	}
}

func (m *memberModel) tick() {
	if m.host != nil {
		m.host.Release(m.replica())
	}
}

func (m *memberModel) save() {
	if !m.caughtUp {
		return
	}
	owners := []tiers.SessionID{3}
	if m.replica().Owns {
		owners = append(owners, modelSession)
	}
	m.file = m.checkpointer.Checkpoint(m.applied, owners)
	if m.held > 0 && m.file.Deadline(modelSession, m.seen).IsZero() {
		m.fail("the checkpoint at zxid %v admits a lock holder", m.applied)
	}
	if m.log[m.applied] == (sessionState{}) && !m.file.Deadline(modelSession, m.applied).IsZero() {
		m.fail("checkpoint %+v does not admit a client without locks", m.file)
	}
}

// restart loses everything but the checkpoint and a snapshot of any age.
func (m *memberModel) restart() {
	*m = memberModel{
		clusterModel: m.clusterModel, file: m.file, previous: m.file, granted: m.timeout,
		applied: min(m.applied, tiers.Zxid(m.rng.Int64N(2*int64(m.applied)+1))),
	}
	m.checkpointer = NewCheckpointer(m.previous, m.applied)
}

// settle completes all work with a quorum, after which the deadline must be exact.
func (m *memberModel) settle() {
	if !m.connected || m.state().ended {
		return
	}
	m.catchUp()
	m.deadline()
	for m.register(); len(m.outbox) > 0; m.register() {
		m.commitNext()
	}
	m.heartbeat()
	m.tick()
	want := m.now.Add(m.granted)
	if m.state().locks == 0 {
		want = time.Time{}
	}
	if got := m.deadline(); !got.Equal(want) {
		m.fail("deadline with a quorum = %v, want %v", got, want)
	}
}

func (m *memberModel) check() {
	if !m.connected {
		return
	}
	deadline := m.deadline()
	if m.held > 0 {
		m.checkSafe("the member's deadline", deadline)
	}
	if m.creating > 0 && deadline.IsZero() {
		m.fail("the session has no lease while a create is in flight")
	}
	if deadline.After(m.now.Add(m.granted)) {
		m.fail("the lease is longer than the timeout that the client was granted")
	}
	if m.host.Inherited() && !m.host.Owns() {
		m.fail("the session has inherited znodes but owns none")
	}
	r := m.replica()
	current := r.CaughtUp && (r.Zxid >= m.presented || r.AsOf.After(m.arrived))
	if current && !r.Ended && m.creating == 0 && IsUnknown(deadline) {
		m.fail("the deadline is unknown, although the replica has all that the client has seen")
	}
	admitted := m.previous.Deadline(modelSession, m.presented).IsZero()
	if admitted && m.renewed.IsZero() && !deadline.IsZero() {
		m.fail("deadline = %v, although the checkpoint shows that the client has no lock", deadline)
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
