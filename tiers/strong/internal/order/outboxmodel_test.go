package order

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
)

// outboxModel drives an Outbox as a member does, and checks the invariants that Outbox documents.
type outboxModel struct {
	*rand.Rand
	t       *testing.T
	outbox  *Outbox
	now     time.Time
	writes  []*modelWrite // number n is at index n-1
	applied uint64
	sent    uint64 // the highest number that the current leader has received
	reads   []*modelRead
}

type modelWrite struct {
	session       tiers.SessionID
	pending       *tiers.Pending
	growth        int64
	sent, refused bool
}

type modelRead struct {
	Read
	submitted             uint64 // the number of the last write before the read
	linear, shown, served bool
	confirmed             bool // its ReadIndex round has completed
}

// lastOf returns the number of the session's last write that may still be applied, or 0.
func (m *outboxModel) lastOf(session tiers.SessionID) uint64 {
	for n := uint64(len(m.writes)); n > m.applied; n-- {
		if w := m.writes[n-1]; w.session == session && !w.refused {
			return n
		}
	}
	return 0
}

// serve completes reads. If they succeed, they must see exactly the writes that preceded them.
func (m *outboxModel) serve(reads []*Read, succeed bool) {
	m.t.Helper()
	for _, f := range reads {
		r := m.reads[f.Query.AtLeast]
		if r.served {
			m.t.Fatalf("read %d was returned twice", f.Query.AtLeast)
		}
		r.served = true
		if succeed && (m.applied < r.After || m.applied > r.submitted) {
			m.t.Fatalf("a read runs after write %d, want %d to %d", m.applied, r.After, r.submitted)
		}
	}
}

func (m *outboxModel) read(session tiers.SessionID, linear bool) {
	r := &modelRead{submitted: uint64(len(m.writes)), linear: linear}
	r.Query = tiers.Query{Session: session, AtLeast: tiers.Zxid(len(m.reads))} // identifies it
	r.QueuedAt = m.now
	m.reads = append(m.reads, r)
	r.After, _ = m.outbox.PlaceOf(nil, session)
	if want := m.lastOf(session); r.After != want {
		m.t.Fatalf("PlaceOf(session %d) = %d, want %d", session, r.After, want)
	}
	if linear {
		m.outbox.FollowLinear(&r.Read)
	} else if waits, _ := m.outbox.FollowLocal(&r.Read); !waits {
		m.serve([]*Read{&r.Read}, true)
	}
}

func (m *outboxModel) send() {
	b, _ := m.outbox.Next(origin, m.now)
	if b == nil {
		if m.sent != uint64(len(m.writes)) {
			m.t.Fatalf("Next = nil after write %d of %d, want a batch", m.sent, len(m.writes))
		}
		return
	}
	if b.First != m.sent+1 {
		m.t.Fatalf("Next starts at write %d, want %d", b.First, m.sent+1)
	}
	for _, txn := range b.Txns {
		w := m.writes[m.sent]
		m.sent++
		w.sent = true
		if noOp := txn.Request == tree.Withdrawn; noOp != w.refused || !noOp && txn.Session != w.session {
			m.t.Fatalf("write %d is sent as %+v, want the original or, if refused, a no-op", m.sent, txn)
		}
	}
}

// apply applies as many of the sent writes together as the waiting reads allow.
func (m *outboxModel) apply() {
	first := m.applied + 1
	m.serve(m.outbox.PlacedBefore(first), true)
	m.applied += uint64(m.outbox.RunLength(first, 1+m.IntN(int(m.sent-m.applied))))
	handles, reads := m.outbox.Answer(first, m.applied, nil)
	for i, w := range m.writes[first-1 : m.applied] {
		if (handles[i] == w.pending) == w.refused {
			m.t.Fatalf("Answer returns the handle of write %d: %v, want it unless the write was refused",
				first+uint64(i), !w.refused)
		}
	}
	m.serve(reads, true)
}

func (m *outboxModel) timeOut() {
	refused, unknown, reads, orphans := m.outbox.Overdue(m.now.Add(-10 * time.Second))
	for _, x := range refused {
		w := m.writes[x.number-1]
		if w.sent || w.refused {
			m.t.Fatalf("write %d is refused in the state %+v, want only new unsent writes", x.number, *w)
		}
		w.refused = true
	}
	for _, p := range unknown {
		if n := p.Write().Number; !m.writes[n-1].sent {
			m.t.Fatalf("the outcome of the unsent write %d is unknown, want it refused", n)
		}
	}
	for _, f := range reads {
		if m.reads[f.Query.AtLeast].shown {
			m.t.Fatal("a read that is served without a quorum has timed out")
		}
	}
	m.serve(append(reads, orphans...), false)
}

// finishRound completes, fails or bypasses the ReadIndex round of a linearizable read.
func (m *outboxModel) finishRound(r *modelRead) {
	switch m.IntN(4) {
	case 0:
		m.outbox.Show(&r.Read)
		r.shown = true
	case 1:
		got := m.outbox.TakeUnlessShown(&r.Read)
		if want := !r.served && !r.shown; got != want {
			m.t.Fatalf("TakeUnlessShown = %v, want %v", got, want)
		}
		r.served = r.served || got
	default:
		m.serve(m.outbox.TakeDue(nil, []*Read{&r.Read}), true)
		r.confirmed = true
	}
}

func (m *outboxModel) step() {
	m.now = m.now.Add(time.Second)
	session := tiers.SessionID(1 + m.IntN(3))
	switch k := m.IntN(20); {
	case k < 5:
		txn := tiers.Txn{Session: session, Ops: []tiers.Op{{Kind: tiers.OpCreate, Path: "/x"}}}
		m.writes = append(m.writes, &modelWrite{
			session: session, growth: tree.MaxGrowth(&txn),
			pending: m.outbox.Add(txn, Size(&txn), tree.ACLCost{}, m.now, origin),
		})
	case k < 9:
		m.read(session, k < 7)
	case k < 11:
		m.send()
	case k < 15 && m.sent > m.applied:
		m.apply()
	case k == 15: // an election
		m.outbox.Rewind()
		m.sent = m.applied
	case k == 16:
		m.timeOut()
	case len(m.reads) > 0:
		if r := m.reads[len(m.reads)-1-m.IntN(min(4, len(m.reads)))]; r.linear && !r.confirmed {
			m.finishRound(r)
		}
	}
	if got, want := m.outbox.Last(session), m.lastOf(session); got != want {
		m.t.Fatalf("Last(session %d) = %d, want %d", session, got, want)
	}
	var growth int64
	for i, w := range m.writes[m.applied:] {
		n := m.applied + uint64(i) + 1
		if got := m.outbox.WasSent(n); got != w.sent {
			m.t.Fatalf("WasSent(%d) = %v, want %v", n, got, w.sent)
		}
		growth += w.growth
	}
	if got := m.outbox.Growth(); got != growth {
		m.t.Fatalf("Growth() = %d, want %d", got, growth)
	}
	mustWait := m.lastOf(session) != 0
	for _, r := range m.reads {
		if !r.served && r.confirmed && r.After <= m.applied {
			m.t.Fatalf("a confirmed read still waits for write %d after %d", r.After, m.applied)
		}
		mustWait = mustWait || r.linear && !r.served && r.Query.Session == session
	}
	if got, _ := m.outbox.Reached(nil, session); got == mustWait {
		m.t.Fatalf("Reached(session %d) = %v, want %v", session, got, !mustWait)
	}
}

func TestOutboxAnswersEachRequestOnceAndInOrder(t *testing.T) {
	for seed := range uint64(100) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			m := &outboxModel{
				Rand: rand.New(rand.NewPCG(seed, 2)), t: t, outbox: NewOutbox(), now: time.Unix(1, 0),
			}
			for range 300 {
				m.step()
			}
			handles, reads := m.outbox.Close(tiers.ErrClosed)
			if want := len(m.writes) - int(m.applied); len(handles) != want {
				t.Errorf("Close returned %d writes, want %d", len(handles), want)
			}
			for _, f := range reads { // completing a read twice is harmless here
				m.reads[f.Query.AtLeast].served = true
			}
			for i, r := range m.reads {
				if !r.served {
					t.Errorf("read %d was never returned", i)
				}
			}
		})
	}
}
