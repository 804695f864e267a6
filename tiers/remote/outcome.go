package remote

import (
	"context"
	"time"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// OutcomeOf has a member tell what became of a txn: see coord.Node.OutcomeOf.
func (c *Client) OutcomeOf(
	ctx context.Context, session tiers.SessionID, request tiers.RequestID, sent time.Time,
	settle bool,
) (tiers.Outcome, error) {
	q := &outcomeQuery{
		Session: int64(session), Request: uint64(request), Settle: settle,
		Password: c.table.password(session),
	}
	if !sent.IsZero() {
		q.Sent = sent.UnixMilli()
	}
	type result struct {
		outcome
		err error
	}
	ch := make(chan result, 1)
	c.start(&call{kind: kindOutcome, record: q, done: func(body []byte, err error) {
		r := result{err: err}
		if err == nil {
			r.err = wire.Unmarshal(body, &r.outcome)
		}
		ch <- r
	}})
	select {
	case r := <-ch:
		if r.err == nil {
			r.err = r.Err.error()
		}
		if r.err != nil {
			return tiers.Outcome{}, r.err
		}
		return tiers.Outcome{
			Fate: tiers.Fate(r.Fate), Write: r.Write.write(), Session: session, Request: request,
			Zxid: tiers.Zxid(r.Zxid), Path: r.Path, Op: int(r.Op), Err: r.Why.error(),
			Version: r.Version,
		}, nil
	case <-ctx.Done():
		return tiers.Outcome{}, context.Cause(ctx)
	}
}

// Address is where the member, or the relay on the way, was dialled that serves this client. Error:
// why none does.
func (c *Client) Address() (string, error) {
	c.mu.Lock()
	l := c.link
	c.mu.Unlock()
	if l == nil {
		return "", c.unserved()
	}
	return l.addr, nil
}
