package lease

import (
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// agentModel is an agent that drives a Proxy from the reports of members with safe deadlines.
// Requests arrive in order, but responses may be reordered or lost.
type agentModel struct {
	*clusterModel
	slept     time.Duration
	proxy     Proxy
	answered  time.Time // when the latest answered request was sent
	requests  []request
	responses []request
	// lockDeleted is set if another client has deleted a lock, which the application keeps holding.
	lockDeleted bool
	// lateCreate is set if a create that an earlier connection sent has been committed.
	lateCreate bool
	newest     request // the latest request whose conclusive response has been delivered
	confirmed  bool    // a member has reported the proxy's current deadline
}

type request struct {
	create   bool
	sent     time.Time
	deadline time.Time  // in the response
	locked   tiers.Zxid // the zxid of a successful create
}

// clock returns the agent's clocks. Its monotonic clock lags by the time that it has slept.
func (a *agentModel) clock() Instant { return Instant{a.slept, a.now.Add(-a.slept)} }

func newAgentModel(w *clusterModel) (*agentModel, []step) {
	a := &agentModel{clusterModel: w, answered: w.now}
	a.proxy.Report(time.Time{}, w.now, w.now)
	return a, []step{
		{"create", 2, func() { a.send(true) }},
		{"unlock", 2, func() {
			if !a.lockDeleted {
				w.unlock()
			}
		}},
		{"heartbeat", 4, func() { a.send(false) }},
		{"serve", 5, func() { a.serve(a.oneIn(2)) }},
		{"deliver", 4, a.deliver},
		{"late create", 1, func() {
			if a.oneIn(10) {
				a.lateCreate = w.commit(1)
			}
		}},
		{"fail over", 1, func() { a.requests, a.responses = nil, nil }},
		{"sleep", 1, func() {
			d := a.upTo(modelTimeout / 2)
			a.now, a.slept = a.now.Add(d), a.slept+d
		}},
	}
}

func (a *agentModel) send(create bool) {
	now := a.clock().Time
	a.requests = append(a.requests, request{create: create, sent: now})
	if !create {
		return
	}
	want := a.proxy.Deadline()
	if want.IsZero() {
		want = a.answered.Add(modelTimeout)
	}
	if a.proxy.Claim(modelTimeout, now); !a.proxy.Deadline().Equal(want) {
		a.fail("deadline after sending a create = %v, want %v", a.proxy.Deadline(), want)
	}
}

// serve lets a member answer the oldest request. A create needs a quorum, but renews nothing.
func (a *agentModel) serve(quorum bool) {
	if len(a.requests) == 0 {
		return
	}
	r := a.requests[0]
	a.requests = a.requests[1:]
	if r.create && a.commit(1) {
		r.locked = a.zxid()
	} else if quorum {
		a.renew()
	}
	switch s := a.state(); {
	case s.ended, !r.create && !quorum && a.oneIn(2):
		r.deadline = Unknown()
	case s.locks > 0:
		r.deadline = r.sent.Add(a.expiry.Sub(a.now))
	}
	a.responses = append(a.responses, r)
}

func (a *agentModel) deliver() {
	if len(a.responses) == 0 {
		return
	}
	i := a.rng.IntN(len(a.responses))
	r, before := a.responses[i], a.proxy.Deadline()
	a.responses = slices.Delete(a.responses, i, i+1)
	a.proxy.Report(r.deadline, r.sent, a.clock().Time)
	a.answered = later(a.answered, r.sent)
	if r.locked != 0 {
		a.held, a.seen = a.held+1, max(a.seen, r.locked)
	}
	after := a.proxy.Deadline()
	if IsUnknown(r.deadline) {
		if !after.Equal(before) {
			a.fail("an unknown report changed the deadline from %v to %v", before, after)
		}
		return
	}
	if a.confirmed && !after.IsZero() && after.Before(before) {
		a.fail("a report shortened the confirmed lease by %v", before.Sub(after))
	}
	a.confirmed = !after.IsZero() && (a.confirmed || !r.deadline.IsZero())
	if r.sent.After(a.newest.sent) {
		a.newest = r
	}
	if after.IsZero() && !a.newest.deadline.IsZero() {
		a.fail("an overtaken report cleared the lease")
	}
}

// settle completes all requests and one heartbeat with a quorum. It returns the deadline that the
// holder must then have, or false if the session has ended.
func (a *agentModel) settle() (want time.Time, alive bool) {
	for range 2 {
		a.now = a.now.Add(time.Millisecond)
		a.send(false)
		for len(a.requests) > 0 {
			a.serve(true)
			for len(a.responses) > 0 {
				a.deliver()
			}
		}
	}
	now := a.clock().Time
	if a.state().locks > 0 {
		want = now.Add(modelTimeout)
		if a.proxy.AwaitsRenewal(now, modelTimeout, now) ||
			!a.proxy.AwaitsRenewal(now.Add(1), modelTimeout, now) ||
			a.proxy.AwaitsRenewal(want, modelTimeout, want) {
			a.fail("only an unconfirmed heartbeat within the lease must await its renewal")
		}
	}
	return want, !a.state().ended
}

// checkHolder checks a time until which the holder relies on its session, on the agent's clock.
func (a *agentModel) checkHolder(name string, until time.Time) {
	a.t.Helper()
	creating := slices.ContainsFunc(a.requests, func(r request) bool { return r.create })
	if (creating || a.state().locks > 0 && !a.lateCreate) && a.proxy.Deadline().IsZero() {
		a.fail("the agent has no lease for a session that may own a lock")
	}
	switch {
	case a.held == 0:
	case until.IsZero():
		a.checkSafe(name, until)
	case !a.lockDeleted:
		a.checkSafe(name, until.Add(a.slept))
	}
}

func TestGoSessionLeaseStaysSafeInRandomizedModel(t *testing.T) {
	runModel(t, func(w *clusterModel) ([]step, func()) {
		a, steps := newAgentModel(w)
		h := NewHolder(time.Time{}, modelTimeout, 0)
		standing := func() Standing { return h.Standing(a.proxy.Deadline(), a.held > 0, a.clock()) }
		steps = append(steps,
			step{"another client deletes the lock", 1, func() {
				if w.held > 0 && w.held == w.state().locks && w.oneIn(5) {
					a.lockDeleted = w.commit(-1)
				}
			}},
			step{"settle", 1, func() {
				want, alive := a.settle()
				if got := standing(); alive && !a.lockDeleted && (got.Late || got.Lapsed ||
					want.IsZero() != got.Until.IsZero() ||
					!want.IsZero() && !got.Renewed.Equal(a.clock().Time)) {
					w.fail("standing after a confirmed heartbeat = %+v, want deadline %v", got, want)
				}
			}})
		return steps, func() {
			s, now := standing(), a.clock()
			if again := h.Standing(Unknown(), a.held > 0, now); again != s {
				w.fail("an unknown report changed the standing from %+v to %+v", s, again)
			}
			if s.Until.IsZero() {
				a.checkHolder("the end of the session", s.Until)
				return
			}
			a.checkHolder("the end of the safety margin", s.Until.Add(modelTimeout/10))
			if s.Lapsed == now.Time.Before(s.Until) ||
				s.Late != now.Time.After(s.Renewed.Add(modelTimeout/3)) {
				w.fail("standing %+v is inconsistent at %v", s, now.Time)
			}
		}
	})
}

func TestZooKeeperClientLeaseStaysSafeInRandomizedModel(t *testing.T) {
	runModel(t, func(w *clusterModel) ([]step, func()) {
		a, steps := newAgentModel(w)
		g := Gate{Holder: NewHolder(time.Time{}, modelTimeout, 0)}
		ledger := NewLedger(nil, w.now)
		var file []LedgerRecord
		var blocked time.Time // when output was first blocked
		reconnect := func() {
			a.proxy, a.requests, a.responses = ResumedProxy(), nil, nil
			deadline := ledger.Deadline(modelSession, w.seen)
			g = Gate{Holder: NewHolder(deadline, modelTimeout, a.slept), ReadOnly: true}
			a.newest, a.confirmed, blocked = request{}, false, time.Time{}
		}
		steps = append(steps,
			step{"record", 2, func() {
				deadline, _ := g.Update(a.proxy.Deadline(), a.clock())
				if ledger.Record(modelSession, w.seen, deadline, w.now) {
					file = ledger.Records()
				}
				stored := NewLedger(file, w.now).Deadline(modelSession, w.seen)
				if ledger.Prune(w.now); deadline.IsZero() &&
					!(stored.IsZero() && ledger.Deadline(modelSession, w.seen).IsZero()) {
					w.fail("the ledger does not admit a client without locks")
				}
			}},
			step{"reconnect", 1, reconnect},
			step{"leave and return", 1, func() { w.visitOtherServer(); reconnect() }},
			step{"restart", 1, func() { ledger = NewLedger(file, w.now); reconnect() }},
			step{"settle", 1, func() {
				want, alive := a.settle()
				if got, open := g.Update(a.proxy.Deadline(), a.clock()); alive &&
					(!open || g.ReadOnly || !got.Equal(want)) {
					w.fail("deadline after a confirmed heartbeat = %v (open: %v), want %v",
						got, open, want)
				}
			}})
		return steps, func() {
			now := a.clock()
			deadline, open := g.Update(a.proxy.Deadline(), now)
			a.checkHolder("the connection's deadline", deadline)
			asleep, want := g, deadline // a copy, which sleeps for one more second
			if !deadline.IsZero() && !IsUnknown(deadline) {
				want = want.Add(-time.Second)
			}
			woken := Instant{now.Slept + time.Second, now.Time}
			if got, _ := asleep.Update(Unknown(), woken); !got.Equal(want) {
				w.fail("deadline after sleeping for a second = %v, want %v", got, want)
			}
			if open {
				a.checkHolder("the client's read timeout", now.Time.Add(modelTimeout*2/3))
				blocked = time.Time{}
				return
			}
			if deadline.Sub(now.Time) >= modelTimeout*2/3 {
				w.fail("the gate is closed with %v of the lease left", deadline.Sub(now.Time))
			}
			if w.oneIn(2) { // the connection is idle
				return
			}
			if g.Block(now.Time) != blocked.IsZero() {
				w.fail("Block does not report the first blocked output")
			} else if blocked.IsZero() {
				blocked = now.Time
			}
			want = deadline.Add(-modelTimeout / 10)
			if !blocked.Before(want) {
				want = deadline
			}
			if got := g.Cutoff(deadline); !got.Equal(want) {
				w.fail("cutoff = %v, want %v", got, want)
			}
		}
	})
}
