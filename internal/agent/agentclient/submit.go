package agentclient

import (
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

// maxTxn limits the size of a transaction in bytes, so that it fits in a frame.
const maxTxn = protocol.MaxFrame - 1<<20

// Submit implements tiers.Tier.
func (c *Client) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	refuse := func(err error) *tiers.Pending { return tiers.Completed(refused(&txn, err)) }
	replicated := len(txn.Ops) == 0 || c.Contract(txn.Ops[0].Path).ReplicatedZxids
	size, data := 0, 0
	for i := range txn.Ops {
		data += len(txn.Ops[i].Data)
		size += len(txn.Ops[i].Path) + 64 + 64*len(txn.Ops[i].ACL)
	}
	size += data
	most := int(c.txnLimit.Load())
	switch {
	case ctx.Err() != nil:
		return tiers.Completed(tiers.Do(ctx, c, txn)) // Do rejects the transaction
	case txn.Splittable && c.splitWrites.refuses():
		return refuse(errSplit)
	case size > maxTxn:
		return refuse(&tiers.TooLargeError{Size: size, Limit: maxTxn})
	case data > most && replicated:
		return refuse(&tiers.TooLargeError{Size: data, Limit: most})
	}
	p := new(tiers.Pending)
	w := &write{txn: txn, record: protocol.EncodeTxn(&txn), answer: p, replicated: replicated}
	if err := c.sessions.admit(w); err != nil {
		return refuse(err)
	}
	if txn.Splittable {
		p.Then(func(_ tiers.Receipt, err error) { c.splitWrites.record(err) })
	}
	w.record.Trace = sideband.TraceOf(ctx)
	c.rpc.start(c.newWriteCall(w, p))
	p.EndWith(ctx)
	return p
}

// refused returns the result of a transaction that was not sent.
func refused(txn *tiers.Txn, cause error) (tiers.Receipt, error) {
	e := &tiers.OpError{Op: "txn", Err: cause}
	if len(txn.Ops) > 0 {
		e.Op, e.Path = txn.Ops[0].Kind.String(), txn.Ops[0].Path
	}
	return tiers.Receipt{Results: tiers.FailedResults(len(txn.Ops), 0, e)}, e
}

// newWriteCall returns the request that sends w. If a Pending is given, the request's number is
// stored in its Place, so that later reads can be ordered after the write.
func (c *Client) newWriteCall(w *write, placed *tiers.Pending) *call {
	x := &call{kind: protocol.KindSubmit, write: w, pending: placed}
	x.done = func(body []byte, err error) {
		if !x.sent.IsZero() {
			c.sessions.markApplied(w, x.number)
		}
		var got protocol.Response
		if err == nil {
			err = decodeResponse(body, &got)
		}
		if err != nil {
			c.sessions.markLost(w, x.number)
			c.sessions.complete(w, tiers.Receipt{}, err)
			return
		}
		c.stall.recordDelivery()
		c.advanceZxid(int64(got.Zxid))
		r, err := c.decodeResult(&got)
		if err != nil && len(r.Results) == 0 { // rejected before it was decoded
			r.Results = tiers.FailedResults(len(w.txn.Ops), 0, err)
		}
		if w.session != w.txn.Session && retry.SessionLost(err) {
			// The internal session that carries writes without a session has ended. The write was
			// not applied, so resend it without reporting an error to the caller.
			c.sessions.forgetOwn(w.session)
			c.rpc.start(c.newWriteCall(w, nil))
			return
		}
		switch unresolved := retry.SessionLost(err) && c.sessions.isUnresolved(w.txn.Session); {
		case unresolved && w.txn.SessionGuard && !w.replicated && !w.maybeApplied:
			c.resendWithoutSession(w)
			return
		case unresolved:
			err = fmt.Errorf("%w: the write was not applied: this member does not know the session and has no quorum", tiers.ErrUnavailable)
			r.Results = tiers.FailedResults(len(w.txn.Ops), 0, err)
		case errors.Is(err, tiers.ErrSessionMoved) && c.sessions.mayReclaim(w.holder):
			r, err = refused(&w.txn, errReclaiming)
		}
		if w.replicated && sideband.WriteDropped(err) {
			w.txn.Pipeline.Fail(sideband.ErrWriteGap)
			c.leaveStalledMember()
		}
		c.sessions.applyReport(w.txn.Session, x.departure.Time(), got.Safe)
		if w.maybeApplied && err != nil {
			c.confirmResent(w, r, err)
			return
		}
		c.sessions.complete(w, r, err)
	}
	return x
}

// resendWithoutSession completes w with the result of the same write outside its session. The holder
// still has the session, so an outage must not stop a write that needs no quorum.
func (c *Client) resendWithoutSession(w *write) {
	txn := w.txn
	txn.Session, txn.Pipeline = 0, nil
	c.Submit(context.WithoutCancel(c.ctx), txn).Then(func(r tiers.Receipt, err error) {
		c.sessions.complete(w, r, err)
	})
}

var errReclaiming = fmt.Errorf("%w: the write was not applied: the agent is attaching the session again", tiers.ErrUnavailable)
