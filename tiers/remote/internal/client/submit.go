package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote/internal/protocol"
)

// maxTxn limits the size of a transaction in bytes, so that it fits in a frame.
const maxTxn = protocol.MaxFrame - 1<<20

// Submit implements tiers.Tier.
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
	most := int(c.txnLimit.Load())
	switch {
	case ctx.Err() != nil:
		return refuse(fmt.Errorf("%w: the write was not sent: %w", tiers.ErrUnavailable,
			context.Cause(ctx)))
	case size > maxTxn:
		return refuse(&tiers.TooLargeError{Size: size, Limit: maxTxn})
	case data > most && c.Contract(txn.Ops[0].Path).ReplicatedZxids:
		return refuse(&tiers.TooLargeError{Size: data, Limit: most})
	case txn.Session != 0 && c.sessions.hasMoved(txn.Session):
		return refuse(tiers.ErrSessionMoved)
	}
	p := new(tiers.Pending)
	w := &write{txn: txn, record: protocol.EncodeTxn(&txn), answer: p}
	w.record.Trace = tiers.TraceOf(ctx)
	c.rpc.start(c.newWriteCall(w, p))
	p.EndWith(ctx)
	return p
}

// newWriteCall returns the request that sends w. If a Pending is given, the request's number is
// stored in its Place, so that later reads can be ordered after the write.
func (c *Client) newWriteCall(w *write, placed *tiers.Pending) *call {
	x := &call{kind: protocol.KindSubmit, write: w, pending: placed}
	x.done = func(body []byte, err error) {
		var got protocol.Response
		if err == nil {
			err = wire.Unmarshal(body, &got)
		}
		if err != nil {
			w.answer.Complete(tiers.Receipt{}, err)
			return
		}
		c.advanceZxid(got.Zxid)
		r, err := got.Decode()
		if err != nil && len(r.Results) == 0 { // rejected before it was decoded
			r.Results = tiers.FailedResults(len(w.txn.Ops), 0, err)
		}
		if w.session != w.txn.Session && isSessionLost(err) {
			// The internal session that carries writes without a session has ended. The write was
			// not applied, so resend it without reporting an error to the caller.
			c.sessions.forgetOwn(w.session)
			c.rpc.start(c.newWriteCall(w, nil))
			return
		}
		if isSessionLost(err) && c.sessions.isUnresolved(w.txn.Session) {
			err = fmt.Errorf("%w: the write was not applied: this member does not know the "+
				"session and has no quorum", tiers.ErrUnavailable)
			r.Results = tiers.FailedResults(len(w.txn.Ops), 0, err)
		}
		c.sessions.applyReport(w.txn.Session, x.sent, got.Safe)
		if w.maybeApplied && err != nil {
			c.confirmResent(w, r, err)
			return
		}
		w.answer.Complete(r, err)
	}
	return x
}

func isSessionLost(err error) bool {
	return errors.Is(err, tiers.ErrSessionExpired) || errors.Is(err, tiers.ErrSessionMoved)
}
