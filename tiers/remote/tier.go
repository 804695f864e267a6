package remote

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// maxTxn bounds the data of a txn, in bytes: a frame has to hold it.
const maxTxn = maxFrame - 1<<20

// Contract is the member's.
func (c *Client) Contract(at string) tiers.Contract {
	contract := contractAt(*c.routes.paths.Load(), at)
	contract.Generation = c.adoption.generation.Load()
	return contract
}

// Read answers q from the member, when limits for clients allow it.
func (c *Client) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.IsPiece() {
		if v, ok := c.pieces.get(ctx, c, q); ok {
			return v, nil
		}
	}
	for p := (patience{left: tiers.MostHeld}); ; {
		q.Waits = p.left > 0
		v, err := readOnce(ctx, c, q)
		if err == nil {
			return v, nil
		}
		if err = p.askAgain(ctx, err); err != nil {
			return v, err
		}
	}
}

// patience is that of a request which limits may hold back.
type patience struct {
	left time.Duration
	held error // that of the last answer, which was a limit's; nil: there is none
}

// askAgain is tiers.AskAgain.
func (p *patience) askAgain(ctx context.Context, err error) error {
	if p.held != nil && p.left > 0 && ctx.Err() != nil {
		err = p.held // that is why there was no answer in time
	}
	p.held = err
	return tiers.AskAgain(ctx, err, &p.left)
}

func readOnce(ctx context.Context, c *Client, q tiers.Query) (tiers.View, error) {
	if ctx.Err() != nil {
		return tiers.View{}, readError(&q, context.Cause(ctx))
	}
	p := new(tiers.Pending)
	n := c.query(kindRead, &q, 0, tiers.TraceOf(ctx), p)
	select {
	case <-p.Done():
		r, err, _ := p.Result()
		return r.View, err
	case <-ctx.Done():
		c.cancel(n)
		return tiers.View{}, readError(&q, context.Cause(ctx))
	}
}

func readError(q *tiers.Query, err error) error {
	return &tiers.OpError{Op: "read", Path: q.Path, Err: err}
}

// query sends q, behind the request of number after if that is not 0. p gets the answer.
func (c *Client) query(
	k kind, q *tiers.Query, after uint64, trace string, p *tiers.Pending,
) uint64 {
	record := queryOf(q)
	record.After, record.Trace = after, trace
	if at := c.Contract(q.Path); at.ReplicatedZxids && !at.Linearizable {
		// Another member may be behind the one that answered before.
		record.AtLeast = max(record.AtLeast, c.floor.Load())
	}
	var a *arming
	if q.Watch != nil {
		a = armForRead(c, q, &record.Watch)
	}
	x := &call{kind: k, record: &record, pending: p, shared: k == kindRead && q.IsPiece()}
	x.done = func(body []byte, err error) {
		var got answer
		if err == nil {
			err = wire.UnmarshalKept(body, &got)
		}
		if x.link != nil { // a relay was asked
			if err != nil || got.Err.error() != nil {
				x = &call{kind: k, record: &record, done: x.done} // for a member
				c.start(x)
				return
			}
			got.View.Zxid, got.Zxid = 0, 0
		}
		if err != nil {
			c.watches.armed(a, false, false)
			p.Complete(tiers.Receipt{}, readError(q, err))
			return
		}
		if x.link == nil { // a relay's response has no zxid and is handled outside the inbox
			c.note(got.View.Zxid)
		}
		r, err := got.receipt()
		if q.Watch != nil && a == nil { // it was already armed
			r.View.Armed = err == nil
		}
		missing := errors.Is(err, tiers.ErrNoNode)
		err = c.age(q, x.sent, &r.View, err)
		stale := errors.Is(err, tiers.ErrStale)
		// A failed read adds no watch, but the member has already dropped the one that it replaces.
		c.watches.armed(a, r.View.Armed && (!stale || record.Watch.Replaces != 0), missing)
		c.watches.share(a, &r.View.Stat)
		if stale {
			r.View = tiers.View{}
		}
		p.Complete(r, err)
	}
	return c.start(x)
}

// age adds to the age of an answer, which the member has told, the time since it was asked: the
// answer may have been on its way for all of that. Errors: err; ErrStale if v is now older than its
// route allows.
func (c *Client) age(q *tiers.Query, asked time.Time, v *tiers.View, err error) error {
	at := c.Contract(q.Path)
	if v.Staleness == 0 && (at.Linearizable || q.Fresh) {
		return err
	}
	v.Staleness += time.Since(asked)
	known := err == nil || errors.Is(err, tiers.ErrNoNode)
	if known && at.MaxStaleness > 0 && v.Staleness > at.MaxStaleness {
		return &tiers.StaleError{
			Path: q.Path, Staleness: v.Staleness, Bound: at.MaxStaleness, Known: true,
		}
	}
	return err
}

// Follow answers q at its place.
func (c *Client) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	p := new(tiers.Pending)
	behind := uint64(0)
	if after != nil {
		at := after.Place()
		switch {
		case at.Order == c:
			behind = at.Number
		case !after.Answered():
			return tiers.FollowAnswered(ctx, c, q, after)
		}
	}
	n := c.query(kindFollow, &q, behind, tiers.TraceOf(ctx), p)
	if ctx.Done() != nil {
		p.EndWith(ctx)
		if ctx.Err() != nil {
			c.cancel(n)
		}
	}
	return p
}

// Submit sends txn to the member.
func (c *Client) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	refuse := func(err error) *tiers.Pending {
		e := &tiers.OpError{Op: "txn", Err: err}
		if len(txn.Ops) > 0 {
			e.Op, e.Path = txn.Ops[0].Kind.String(), txn.Ops[0].Path
		}
		return tiers.Completed(
			tiers.Receipt{Results: tiers.FailedResults(len(txn.Ops), 0, e)}, e,
		)
	}
	size, data := 0, 0
	for i := range txn.Ops {
		data += len(txn.Ops[i].Data)
		size += len(txn.Ops[i].Path) + 64 + 64*len(txn.Ops[i].ACL)
	}
	size += data
	most := int(c.most.Load())
	switch {
	case ctx.Err() != nil:
		return refuse(fmt.Errorf("%w: nothing was sent: %w", tiers.ErrUnavailable,
			context.Cause(ctx)))
	case size > maxTxn:
		return refuse(&tiers.TooLargeError{Size: size, Limit: maxTxn})
	case data > most && c.Contract(txn.Ops[0].Path).ReplicatedZxids:
		return refuse(&tiers.TooLargeError{Size: data, Limit: most})
	case txn.Session != 0 && c.table.hasMoved(txn.Session):
		return refuse(tiers.ErrSessionMoved)
	}
	p := new(tiers.Pending)
	w := &write{txn: txn, record: txnOf(&txn), answer: p}
	w.record.Trace = tiers.TraceOf(ctx)
	c.start(c.write(w, p))
	p.EndWith(ctx)
	return p
}

// write returns the request that sends w. placed, if not nil, gets its place.
func (c *Client) write(w *write, placed *tiers.Pending) *call {
	x := &call{kind: kindSubmit, write: w, pending: placed}
	x.done = func(body []byte, err error) {
		var got answer
		if err == nil {
			err = wire.Unmarshal(body, &got)
		}
		if err != nil {
			w.answer.Complete(tiers.Receipt{}, err)
			return
		}
		c.note(got.Zxid)
		r, err := got.receipt()
		if err != nil && len(r.Results) == 0 { // it was not even read
			r.Results = tiers.FailedResults(len(w.txn.Ops), 0, err)
		}
		if w.session != w.txn.Session && sessionOver(err) {
			// Nothing was done: the client's own session has ended, which is nobody's business.
			c.forget(w.session)
			c.start(c.write(w, nil))
			return
		}
		if sessionOver(err) && c.table.isAway(w.txn.Session) {
			err = fmt.Errorf("%w: nothing was done: this member does not know the session, and has "+
				"no majority to ask", tiers.ErrUnavailable)
			r.Results = tiers.FailedResults(len(w.txn.Ops), 0, err)
		}
		c.table.learn(w.txn.Session, x.sent, got.Safe)
		if w.again && err != nil {
			c.confirm(w, r, err)
			return
		}
		w.answer.Complete(r, err)
	}
	return x
}

func sessionOver(err error) bool {
	return errors.Is(err, tiers.ErrSessionExpired) || errors.Is(err, tiers.ErrSessionMoved)
}
