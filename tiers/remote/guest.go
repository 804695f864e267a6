package remote

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// guest is an agent that is connected to this member.
type guest struct {
	host    *Host
	tier    tiers.Tier // the host's, for this agent
	link    *link
	rights  rights
	account *account
	ctx     context.Context // ends with the connection
	cancel  context.CancelFunc
	work    sync.WaitGroup
	feeds   guestFeeds

	mu sync.Mutex
	// pending are unanswered txns and Follows, by request, and cancels those of reads. They are
	// made when there are some. Guarded by mu.
	pending map[uint64]*tiers.Pending
	cancels map[uint64]context.CancelFunc
	watches map[uint64]*watch          // by number; guarded by mu
	live    int                        // how many of watches are; guarded by mu
	leases  map[uint64]leased          // by attachment; guarded by mu
	counted int                        // how many of leases limits count; guarded by mu
	held    map[tiers.SessionID]uint64 // the latest attachment of a session; guarded by mu
}

func newGuest(s *Server, l *link, who Agent, a *account) *guest {
	g := &guest{
		host: &s.host, tier: s.host.Tier, link: l, rights: rights{agent: who}, account: a,
		watches: make(map[uint64]*watch), leases: make(map[uint64]leased),
		held: make(map[tiers.SessionID]uint64),
	}
	g.ctx, g.cancel = context.WithCancel(s.ctx)
	return g
}

// run handles the agent's requests until the connection ends, and returns why that was.
func (g *guest) run() error {
	var err error
	for err == nil {
		var f frame
		if f, err = g.link.read(); err == nil {
			err = g.handle(f, time.Now())
		}
	}
	g.link.fail(err)
	g.cancel()
	g.mu.Lock()
	watches, leases := g.watches, g.leases
	g.watches, g.leases = nil, nil
	g.mu.Unlock()
	if h, ok := g.tier.(Holder); ok {
		h.Drop(0)
	}
	for _, w := range watches {
		g.tier.Unwatch(w, "", tiers.ScopeAny)
	}
	_ = g.account.watch(-len(watches)) // fewer are never refused
	for _, l := range leases {
		g.detach(l.Lease)
	}
	g.work.Wait()
	g.link.wait()
	return g.link.reason()
}

// handle handles one request, which came at that time. It does not wait for tiers. An error ends
// the connection.
func (g *guest) handle(f frame, came time.Time) error {
	if f.over > 0 {
		return g.tooLarge(f)
	}
	if g.host.FeedsOnly {
		switch f.kind {
		case kindFeed, kindFeedEnd, kindFeedTook, kindClock, kindPing:
		case kindRead:
			return g.readPiece(f)
		default:
			g.fail(f.call, errFeedsOnly)
			return nil
		}
	}
	switch f.kind {
	case kindRead, kindFollow:
		return g.read(f)
	case kindSubmit:
		return g.submit(f, came)
	case kindCancel:
		g.mu.Lock()
		cancel := g.cancels[f.call]
		g.mu.Unlock()
		if cancel != nil {
			cancel()
		}
	case kindAddWatch:
		return g.addWatch(f)
	case kindUnwatch:
		g.drop(f.call)
	case kindOpen, kindAttach:
		return g.attach(f, came)
	case kindTouch:
		return g.touch(f, came)
	case kindDetach:
		if l, ok := g.let(f.call); ok {
			g.detach(l)
		}
	case kindClose:
		return g.close(f)
	case kindOutcome:
		return g.outcome(f)
	case kindFeed, kindFeedEnd, kindFeedTook, kindClock:
		return g.feed(f)
	case kindPing:
		g.link.send(message{kind: kindAnswer, call: f.call})
	default:
		// Of a later release: it will learn from the answer.
		g.fail(f.call, fmt.Errorf("%w: this member does not know the request", errors.ErrUnsupported))
	}
	return nil
}

var errFeedsOnly = fmt.Errorf("%w: a relay has feeds alone: ask a member", errors.ErrUnsupported)

// answer answers a request.
func (g *guest) answer(call uint64, bytes int, record func() any) {
	g.link.send(message{
		kind: kindAnswer, call: call, bytes: bytes, body: func() []any { return []any{record()} },
	})
}

func (g *guest) fail(call uint64, err error) {
	g.answer(call, 100, func() any { return &answer{Err: failureOf(err)} })
}

// refuse answers a request with an error, unless it is one to end the connection.
func (g *guest) refuse(call uint64, err error) error {
	if errors.Is(err, errFrame) {
		return err
	}
	g.fail(call, err)
	return nil
}

// tooLarge answers a txn that is longer than what the tree takes, and was not read.
func (g *guest) tooLarge(f frame) error {
	if f.kind != kindSubmit {
		return fmt.Errorf("%w: a length of %d", errFrame, f.over)
	}
	g.fail(f.call, &tiers.TooLargeError{Size: f.over, Limit: g.link.most})
	return nil
}

// enter begins a request, when there is room for it. Error: the connection's.
func (g *guest) enter(f *frame) error {
	if !g.account.ask(len(f.body), g.link.done) {
		return g.link.reason()
	}
	return nil
}

func (g *guest) leave(f *frame) { g.account.answered(len(f.body)) }

func (g *guest) read(f frame) error {
	var q query
	if err := wire.Unmarshal(f.body, &q); err != nil {
		return err
	}
	who, _, err := g.rights.callers(q.Caller)
	asked := q.query(who)
	if err == nil {
		err = g.mayUse(asked.Session)
	}
	if err != nil {
		g.fail(f.call, err)
		return nil
	}
	if err := g.enter(&f); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(traced(g.ctx, q.Trace))
	w, err := g.arm(&q.Watch)
	if err != nil {
		cancel()
		g.leave(&f)
		return g.refuse(f.call, err)
	}
	if w != nil {
		asked.Watch = w.spec(&q.Watch)
	}
	done := func(r tiers.Receipt, err error) {
		cancel()
		g.armed(w, &q.Watch, r.View.Armed)
		g.answer(f.call, sizeOf(&r.View), func() any {
			a := answerOf(&r, err)
			return &a
		})
		g.leave(&f)
	}
	g.mu.Lock()
	after := g.pending[q.After]
	if g.cancels == nil {
		g.cancels = make(map[uint64]context.CancelFunc)
	}
	g.cancels[f.call] = cancel
	g.mu.Unlock()
	forget := func() {
		g.mu.Lock()
		delete(g.cancels, f.call)
		delete(g.pending, f.call)
		g.mu.Unlock()
	}
	if f.kind == kindRead {
		g.work.Go(func() {
			v, err := g.tier.Read(ctx, asked)
			forget()
			done(tiers.Receipt{Zxid: v.Zxid, View: v}, err)
		})
		return nil
	}
	p := g.tier.Follow(ctx, asked, after)
	g.remember(f.call, p)
	p.Then(func(r tiers.Receipt, err error) {
		forget()
		done(r, err)
	})
	return nil
}

// readPiece answers a read where only pieces of large values are.
func (g *guest) readPiece(f frame) error {
	var q query
	if err := wire.Unmarshal(f.body, &q); err != nil {
		return err
	}
	if asked := q.query(nil); g.host.Piece == nil || !asked.IsPiece() {
		g.fail(f.call, errFeedsOnly)
		return nil
	}
	if err := g.enter(&f); err != nil {
		return err
	}
	g.work.Go(func() {
		defer g.leave(&f)
		v, err := g.host.Piece(g.ctx, q.Path)
		g.answer(f.call, sizeOf(&v), func() any {
			a := answerOf(&tiers.Receipt{View: v}, err)
			return &a
		})
	})
	return nil
}

// remember keeps p for Follows that come behind it, until it is answered.
func (g *guest) remember(call uint64, p *tiers.Pending) {
	if !p.Answered() {
		g.mu.Lock()
		if g.pending == nil {
			g.pending = make(map[uint64]*tiers.Pending)
		}
		g.pending[call] = p
		g.mu.Unlock()
	}
}

// sizeOf is about what v takes, in bytes.
func sizeOf(v *tiers.View) int {
	return 200 + len(v.Data) + 24*len(v.Children) + 200*len(v.History) + lossesSize(v.Losses)
}

func (g *guest) submit(f frame, came time.Time) error {
	var t txn
	if err := wire.Unmarshal(f.body, &t); err != nil {
		return err
	}
	who, clients, err := g.rights.callers(t.Caller)
	asked := t.txn(who)
	if len(who) == 0 && g.rights.agent.Name != "" {
		asked.Caller = []tiers.Identity{tiers.Tag(g.rights.agent.Name)}
	}
	if len(who) == 0 && len(t.Caller) > 0 {
		// The agent dropped its identities. An empty caller would pass for an in-process one.
		asked.Caller = append(asked.Caller, tiers.Anyone)
	}
	if err == nil {
		g.rights.restrict(asked.Ops, who, clients)
		err = g.mayUse(asked.Session)
	}
	for i := range asked.Ops {
		if k := asked.Ops[i].Kind; k == tiers.OpOpenSession || k == tiers.OpCloseSession {
			err = &tiers.OpError{Op: k.String(), Err: tiers.ErrBadArguments}
		}
	}
	if err != nil {
		r := tiers.Receipt{Results: tiers.FailedResults(len(asked.Ops), 0, err)}
		g.answer(f.call, 100, func() any {
			a := answerOf(&r, err)
			return &a
		})
		return nil
	}
	if err := g.enter(&f); err != nil {
		return err
	}
	p := g.tier.Submit(traced(context.WithoutCancel(g.ctx), t.Trace), asked)
	g.remember(f.call, p)
	p.Then(func(r tiers.Receipt, err error) {
		g.mu.Lock()
		delete(g.pending, f.call)
		g.mu.Unlock()
		g.answer(f.call, 200*(1+len(r.Results)), func() any {
			a := answerOf(&r, err)
			a.Safe = g.safety(asked.Session, came)
			return &a
		})
		g.leave(&f)
	})
	return nil
}

// traced is ctx for a request that may be a step of a trace.
func traced(ctx context.Context, parent string) context.Context {
	if parent == "" {
		return ctx
	}
	return tiers.WithTrace(ctx, parent)
}

func (g *guest) outcome(f frame) error {
	var q outcomeQuery
	if err := wire.Unmarshal(f.body, &q); err != nil {
		return err
	}
	if err := g.mayAsk(&q); err != nil {
		g.answer(f.call, 100, func() any { return &outcome{Err: failureOf(err)} })
		return nil
	}
	if err := g.enter(&f); err != nil {
		return err
	}
	g.work.Go(func() {
		defer g.leave(&f)
		var sent time.Time
		if q.Sent != 0 {
			sent = time.UnixMilli(q.Sent)
		}
		o, err := g.host.Outcome(
			g.ctx, tiers.SessionID(q.Session), tiers.RequestID(q.Request), sent, q.Settle,
		)
		if g.mayBeEarlierWrite(&q, &o) {
			o = tiers.Outcome{Fate: tiers.FateAmbiguous}
		}
		g.answer(f.call, 200, func() any {
			return &outcome{
				Err: failureOf(err), Fate: uint8(o.Fate), Write: writeOf(o.Write),
				Zxid: int64(o.Zxid), Path: o.Path, Op: int32(o.Op), Why: failureOf(o.Err),
				Version: o.Version,
			}
		})
	})
	return nil
}
