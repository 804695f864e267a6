package agentclient

import (
	"cmp"
	"context"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
)

// OutcomeOf queries a member for the outcome of a transaction. See coord.Node.OutcomeOf.
func (c *Client) OutcomeOf(
	ctx context.Context, session tiers.SessionID, request tiers.RequestID, sent time.Time,
	settle bool,
) (tiers.Outcome, error) {
	q := &protocol.OutcomeQuery{
		Session: int64(session), Request: uint64(request), Settle: settle,
		Password: c.sessions.password(session),
	}
	if !sent.IsZero() {
		q.Sent = sent.UnixMilli()
	}

	type result struct {
		protocol.Outcome
		err error
	}
	ch := make(chan result, 1)
	c.rpc.start(&call{kind: protocol.KindOutcome, record: q, done: func(body []byte, err error) {
		var r result
		r.err = decodeBody(body, err, &r.Outcome)
		ch <- r
	}})

	select {
	case r := <-ch:
		if err := cmp.Or(r.err, r.Err.Decode()); err != nil {
			return tiers.Outcome{}, err
		}
		return tiers.Outcome{
			Fate: tiers.Fate(r.Fate), Write: r.Write.Decode(), Session: session, Request: request,
			Zxid: tiers.Zxid(r.Zxid), Path: r.Path, Op: int(r.Op), Err: r.Why.Decode(),
			Version: r.Version,
		}, nil
	case <-ctx.Done():
		return tiers.Outcome{}, ctxerr.Of(ctx)
	}
}
