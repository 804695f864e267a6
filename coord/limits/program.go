package limits

import (
	"context"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic/gate"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// Gate has limits, and holds requests back by them: see [Follow].
type Gate = gate.Gate

// Over returns t for a program at that address, where g holds back what can wait: see
// tiers.Txn.Waits. What the cluster keeps for itself is not limited, so that a limit can always be
// removed. mute is a tag that says nothing, as others have given it to the program. ids are what it
// has proved when it connected. A nil g has no limits.
func Over(
	t tiers.Tier, g *Gate, from netip.Addr, mute string, ids ...tiers.Identity,
) tiers.Tier {
	if g == nil {
		return t
	}
	p := &program{Tier: t, gate: g, mute: mute}
	p.self = p.clientOf(from.Unmap().WithZone(""), 0, ids)
	p.lines.program, p.lines.of = p, make(map[tiers.SessionID]*line)
	return p
}

// program is a tree for one program that is no member.
type program struct {
	tiers.Tier
	gate  *Gate
	self  gate.Client // as it has connected
	mute  string
	lines lines
	last  atomic.Pointer[gate.Client] // as whom it has armed a watch last; nil: never
}

// aboutHeader is about what a request or an answer takes besides its data, in bytes.
const aboutHeader = 50

// Read implements tiers.Tier.
func (p *program) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if !q.Waits || !p.gate.Any() || q.Want == tiers.WantNothing && !q.Fresh {
		return p.Tier.Read(ctx, q)
	}
	ticket, no := p.admit(q.Caller, q.Session, &gate.Request{Op: readOp(q.Want), Path: q.Path,
		Bytes: aboutHeader + len(q.Path), Arms: q.Watch != nil})
	if no != nil {
		return tiers.View{}, &tiers.OpError{Op: "read", Path: q.Path, Err: no}
	}
	v, err := p.Tier.Read(ctx, q)
	if ticket != nil {
		size := aboutHeader + len(v.Data)
		for _, name := range v.Children {
			size += 4 + len(name)
		}
		ticket.Done(time.Now(), size)
	}
	return v, err
}

// Feed implements tiers.Feeder. Opening a feed counts as one read of its path.
func (p *program) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	ticket, no := p.admit(q.Caller, 0, &gate.Request{Op: jute.OpGetData, Path: q.Path,
		Bytes: aboutHeader + len(q.Path)})
	if no != nil {
		return nil, &tiers.OpError{Op: "feed", Path: q.Path, Err: no}
	}
	if ticket != nil {
		ticket.Done(time.Now(), aboutHeader)
	}
	return tiers.FeedOf(p.Tier, q)
}

// Follow implements tiers.Tier. It is for servers that hold back whom they serve, and does not
// wait: what its session has sent before goes now.
func (p *program) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	if p.lines.any.Load() {
		p.LetGo(q.Session)
	}
	return p.Tier.Follow(ctx, q, after)
}

// Submit implements tiers.Tier.
func (p *program) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if len(txn.Ops) == 0 || !p.lines.any.Load() && (txn.Waited || !p.gate.Any()) {
		return p.Tier.Submit(ctx, txn)
	}
	return p.lines.submit(ctx, txn)
}

// send submits what limits have let through with that ticket; nil: none concerns it.
func (p *program) send(ctx context.Context, txn tiers.Txn, t *gate.Ticket) *tiers.Pending {
	answer := p.Tier.Submit(ctx, txn)
	if t != nil {
		answer.Then(func(tiers.Receipt, error) { t.Done(time.Now(), aboutHeader*len(txn.Ops)) })
	}
	return answer
}

func requestOf(txn *tiers.Txn) gate.Request {
	r := gate.Request{Op: writeOp(txn.Ops), Path: txn.Ops[0].Path}
	for i := range txn.Ops {
		r.Bytes += aboutHeader + len(txn.Ops[i].Path) + len(txn.Ops[i].Data)
	}
	return r
}

// failed is the answer to a txn of which nothing is done.
func failed(txn *tiers.Txn, why error) (tiers.Receipt, error) {
	err := &tiers.OpError{Op: txn.Ops[0].Kind.String(), Path: txn.Ops[0].Path, Err: why}
	return tiers.Receipt{Results: tiers.FailedResults(len(txn.Ops), 0, err)}, err
}

func refused(txn *tiers.Txn, no *tiers.LimitedError) *tiers.Pending {
	return tiers.Completed(failed(txn, no))
}

// admit lets a request through, with a ticket if a limit concerns it, or says when to come again.
func (p *program) admit(
	caller []tiers.Identity, session tiers.SessionID, r *gate.Request,
) (*gate.Ticket, *tiers.LimitedError) {
	if tiers.AtOrBelow(r.Path, tiers.OwnPath) {
		return nil, nil
	}
	who := p.clientOf(p.self.Address, session, caller)
	if r.Arms {
		p.last.Store(&who)
	}
	return p.ask(who, r)
}

func (p *program) ask(who gate.Client, r *gate.Request) (*gate.Ticket, *tiers.LimitedError) {
	ticket, no := gate.NewPass(who).Admit(p.gate, r, time.Now())
	if no != nil {
		return nil, &tiers.LimitedError{Limit: no.Limit, After: no.After}
	}
	return ticket, nil
}

// clientOf is who asks, as limits know him, with these credentials.
func (p *program) clientOf(
	from netip.Addr, session tiers.SessionID, caller []tiers.Identity,
) gate.Client {
	who := gate.Client{Address: from, Session: int64(session)}
	for _, id := range caller {
		if name := id.Name(); name != "" {
			who.Identities = append(who.Identities, name)
		} else if id == tiers.Tag(id.ID) && id.ID != p.mute {
			who.Tag = id.ID
		}
	}
	return who
}

// Enter implements remote.Holder.
func (p *program) Enter() (settled func(), err error) {
	ticket, no := p.ask(p.self, &gate.Request{Op: jute.OpCreateSession})
	switch {
	case no != nil:
		return func() {}, no
	case ticket == nil:
		return func() {}, nil
	}
	return func() { ticket.Done(time.Now(), 0) }, nil
}

// readOp is what ZooKeeper calls a read.
func readOp(w tiers.Want) jute.Opcode {
	switch w {
	case tiers.WantStat:
		return jute.OpExists
	case tiers.WantNothing:
		return jute.OpSync
	case tiers.WantChildren:
		return jute.OpGetChildren
	case tiers.WantACL:
		return jute.OpGetACL
	case tiers.WantDescendants:
		return jute.OpGetAllChildrenNumber
	case tiers.WantEphemerals:
		return jute.OpGetEphemerals
	}
	return jute.OpGetData
}

// writeOp is what ZooKeeper calls a txn.
func writeOp(ops []tiers.Op) jute.Opcode {
	if len(ops) > 1 {
		return jute.OpMulti
	}
	op, _ := jute.OpcodeOf(ops[0].Kind.String())
	return op
}
