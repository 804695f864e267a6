package remote

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

const (
	// renewalTimeout is how long the answer to a heartbeat waits until a majority has heard it.
	renewalTimeout = time.Second
	// The interval at which it checks doubles from minRenewalCheck to maxRenewalCheck.
	minRenewalCheck, maxRenewalCheck = 5 * time.Millisecond, 50 * time.Millisecond
)

// safety says how long the session is safe, counted from came.
func (g *guest) safety(id tiers.SessionID, came time.Time) safety {
	if id == 0 {
		return safety{}
	}
	until := lease.Unknown()
	if g.mayUse(id) == nil {
		until = g.host.Sessions.SafeUntil(id)
	}
	switch {
	case until.IsZero():
		return safety{Certainty: certaintyKnown}
	case lease.IsUnknown(until):
		// A 0.2.0 agent ignores Certainty and drops its deadline unless Owns is set. With a quorum,
		// the uncertainty is too brief to justify ending the sessions of such an agent.
		alone := g.host.Alone != nil && g.host.Alone()
		return safety{Owns: alone, For: int64(until.Sub(came)), Certainty: certaintyUnknown}
	}
	return safety{Owns: true, For: int64(until.Sub(came)), Certainty: certaintyKnown}
}

// leased is a session that the agent has here.
type leased struct {
	tiers.Lease

	counts bool       // see attach.Counts
	seen   tiers.Zxid // see attach.Seen
}

// attach opens a session or attaches one. The number of the request names the attachment.
func (g *guest) attach(f frame, came time.Time) error {
	var q attach
	if err := wire.Unmarshal(f.body, &q); err != nil {
		return err
	}
	if err := g.enter(&f); err != nil {
		return err
	}
	if err := g.account.attach(tiers.SessionID(q.Session)); err != nil {
		g.answer(f.call, 200, func() any { return &attached{Err: failureOf(err)} })
		g.leave(&f)
		return nil
	}
	g.work.Go(func() {
		defer g.leave(&f)
		number := f.call // which is all that is kept of f
		// The end of an attachment is told after the answer that begins it.
		var begun bool  // guarded by mu
		var early error // guarded by mu
		tell := func(why error) {
			if l, ok := g.let(number); ok {
				g.account.ended()
				g.lost(l.ID)
				g.link.send(message{kind: kindCut, call: number, bytes: 100, body: func() []any {
					x := failureOf(why)
					return []any{&x}
				}})
			}
		}
		cut := func(why error) {
			g.mu.Lock()
			if !begun {
				early = why
				g.mu.Unlock()
				return
			}
			g.mu.Unlock()
			tell(why)
		}
		settled, err := g.mayOpen(f.kind, &q)
		defer settled()
		var l tiers.Lease
		if err == nil {
			l, err = g.lease(f.kind, &q, cut)
		}
		switch {
		case err != nil:
			g.account.ended()
		case !g.hold(f.call, leased{l, q.Counts, tiers.Zxid(q.Seen)}):
			g.detach(l)
			return
		}
		g.answer(f.call, 200, func() any {
			return &attached{
				Err: failureOf(err), Session: int64(l.ID), Password: l.Password[:],
				Timeout: int64(l.Timeout), Safe: g.safety(l.ID, came),
			}
		})
		g.mu.Lock()
		begun = true
		why := early
		g.mu.Unlock()
		if why != nil {
			tell(why)
		}
	})
	return nil
}

// mayOpen asks the limits for clients whether there may be one more session. Sessions that there
// are already are never refused.
func (g *guest) mayOpen(k kind, q *attach) (settled func(), err error) {
	if h, ok := g.tier.(Holder); ok && k == kindOpen && q.Counts {
		return h.Enter()
	}
	return func() {}, nil
}

func (g *guest) lease(k kind, q *attach, cut func(error)) (tiers.Lease, error) {
	timeout := time.Duration(q.Timeout)
	if k == kindOpen {
		return g.host.Sessions.Open(g.ctx, timeout, cut)
	}
	id := tiers.SessionID(q.Session)
	if table, ok := g.host.Sessions.(tiers.SeenSessions); ok && q.Seen > 0 {
		return table.AttachSeen(g.ctx, tiers.Zxid(q.Seen), id, q.Password, timeout, cut)
	}
	return g.host.Sessions.Attach(g.ctx, id, q.Password, timeout, cut)
}

// letGo ends what limits do to a session that ends here.
func (g *guest) letGo(id tiers.SessionID) {
	if h, ok := g.tier.(Holder); ok {
		h.LetGo(id)
	}
}

// lost refuses what limits hold back of a session, unless the agent has attached it anew.
func (g *guest) lost(id tiers.SessionID) {
	g.mu.Lock()
	_, here := g.held[id]
	g.mu.Unlock()
	if h, ok := g.tier.(Holder); ok && !here {
		h.Drop(id)
	}
}

// detach lets a session go, which lives on until its timeout.
func (g *guest) detach(l tiers.Lease) {
	g.letGo(l.ID)
	g.account.detached(l)
	g.host.Sessions.Detach(l)
}

// hold enters a lease; false: the connection has ended, or ends as the number is taken.
func (g *guest) hold(attachment uint64, l leased) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, taken := g.leases[attachment]; taken {
		g.link.fail(fmt.Errorf("%w: attachment %d is there already", errFrame, attachment))
		return false
	}
	if g.leases == nil {
		return false
	}
	g.leases[attachment], g.held[l.ID] = l, attachment
	if l.counts {
		g.counted++
	}
	return true
}

// let forgets an attachment, and returns its lease if there was one.
func (g *guest) let(attachment uint64) (tiers.Lease, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	l, ok := g.leases[attachment]
	delete(g.leases, attachment)
	if l.counts {
		g.counted--
	}
	if ok && g.held[l.ID] == attachment {
		delete(g.held, l.ID)
	}
	return l.Lease, ok
}

// touch passes heartbeats on. It answers when a majority has heard them, so that the agent knows
// how long its sessions are safe; or after renewalTimeout, with what holds then.
func (g *guest) touch(f frame, came time.Time) error {
	var ids []int64
	if err := wire.Unmarshal(f.body, &ids); err != nil {
		return err
	}
	if len(ids) > maxSessions {
		return fmt.Errorf("%w: heartbeats of %d sessions", errFrame, len(ids))
	}
	for _, id := range ids {
		if g.mayUse(tiers.SessionID(id)) == nil {
			g.host.Sessions.Touch(tiers.SessionID(id))
		}
	}
	if t, renewed := g.safeties(ids, came); renewed { // nothing is at stake
		g.answer(f.call, 20*len(ids), func() any { return t })
		return nil
	}
	if err := g.enter(&f); err != nil {
		return err
	}
	g.work.Go(func() {
		defer g.leave(&f)
		ctx, cancel := context.WithTimeout(g.ctx, renewalTimeout)
		defer cancel()
		for delay := minRenewalCheck; ; delay = min(2*delay, maxRenewalCheck) {
			t, renewed := g.safeties(ids, came)
			if renewed || ctx.Err() != nil {
				g.answer(f.call, 20*len(ids), func() any { return t })
				return
			}
			select {
			case <-time.After(delay):
			case <-ctx.Done():
			}
		}
	})
	return nil
}

// safeties tells how safe the sessions are, and whether all have been renewed since came.
func (g *guest) safeties(ids []int64, came time.Time) (t *touched, renewed bool) {
	t, renewed = &touched{Safe: make([]safety, len(ids))}, true
	for i, id := range ids {
		s := g.safety(tiers.SessionID(id), came)
		t.Safe[i] = s
		g.mu.Lock()
		timeout := g.leases[g.held[tiers.SessionID(id)]].Timeout
		g.mu.Unlock()
		if s.Owns && s.Certainty == certaintyKnown && time.Duration(s.For) < timeout {
			renewed = false
		}
	}
	return t, renewed
}

func (g *guest) close(f frame) error {
	var q closing
	if err := wire.Unmarshal(f.body, &q); err != nil {
		return err
	}
	if err := g.enter(&f); err != nil {
		return err
	}
	g.work.Go(func() {
		l, ok := g.let(q.Attachment)
		var err error
		if ok {
			g.account.ended()
		} else {
			l, err = g.lease(kindAttach, &q.Lease, func(error) {})
		}
		p := tiers.Completed(tiers.Receipt{}, err)
		if err == nil {
			g.letGo(l.ID)
			p = g.host.Sessions.Close(context.WithoutCancel(g.ctx), l)
		}
		p.Then(func(r tiers.Receipt, err error) {
			g.answer(f.call, 100, func() any {
				a := answerOf(&r, err)
				return &a
			})
			g.leave(&f)
		})
	})
	return nil
}
