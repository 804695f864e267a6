package agentclient

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// Contract returns the contract that the member reported for a path.
func (c *Client) Contract(at string) tiers.Contract {
	contract := contractAt(*c.routes.paths.Load(), at)
	contract.Generation = c.adoption.generation.Load()
	contract.ExtendedOps = contract.ReplicatedZxids // protocol.Contract lacks the field
	return contract
}

// Read sends q to the member, waiting if rate limits require it.
func (c *Client) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.IsPiece() {
		if v, ok := c.chunks.get(ctx, c, q); ok {
			return v, nil
		}
	}
	if q.Splittable && c.splitReads.refuses() {
		return tiers.View{}, readError(&q, errSplit)
	}
	for p := (throttleBudget{left: tiers.MaxThrottleDelay}); ; {
		q.Waits = p.left > 0
		v, err := c.readOnce(ctx, q)
		if err == nil {
			return v, nil
		}
		if q.Splittable && q.Want != tiers.WantScan { // an older member refuses scans, but not batches
			c.splitReads.record(err)
		}
		if err = p.wait(ctx, err); err != nil {
			return v, err
		}
	}
}

// throttleBudget is the time that a request may still wait for rate limits.
type throttleBudget struct {
	left    time.Duration
	lastErr error // the previous throttling error, if any
}

// wait sleeps before a throttled request is retried, like tiers.AskAgain. If ctx expired during the
// previous retry, it reports the throttling error rather than a plain timeout.
func (p *throttleBudget) wait(ctx context.Context, err error) error {
	if p.lastErr != nil && p.left > 0 && ctx.Err() != nil {
		err = p.lastErr
	}
	p.lastErr = err
	return tiers.AskAgain(ctx, err, &p.left)
}

func (c *Client) readOnce(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if ctx.Err() != nil {
		return tiers.View{}, readError(&q, ctxerr.Of(ctx))
	}
	p := new(pendingRead)
	n := c.sendQuery(protocol.KindRead, &q, 0, sideband.TraceOf(ctx), p)
	select {
	case <-p.Done():
	case <-ctx.Done():
		p.fail(readError(&q, ctxerr.Of(ctx)))
		c.rpc.cancel(n)
		<-p.Done() // waits only if the response is already being processed
	}
	r, err, _ := p.Result()
	return r.View, err
}

// pendingRead is a read in flight. Either the response or the caller's cancellation claims its
// result, so that a read never reports a cancellation and also adds a watch.
type pendingRead struct {
	tiers.Pending
	claimed atomic.Bool

	// The remaining fields are set by sendQuery, so that a read needs only one allocation.
	c            *Client
	call         call
	record       protocol.Query
	watches      bool          // the query has a watch
	subscription *subscription // nil unless the read sets a new watch on the member
}

// claim reports whether the caller is the first to claim the result, and must complete it.
func (p *pendingRead) claim() bool { return p.claimed.CompareAndSwap(false, true) }

// fail completes the read with err, unless its result has been claimed.
func (p *pendingRead) fail(err error) {
	if p.claim() {
		p.Complete(tiers.Receipt{}, err)
	}
}

func readError(q *tiers.Query, err error) error {
	return &tiers.OpError{Op: "read", Path: q.Path, Err: err}
}

// sendQuery sends q and completes p with the response. If the caller gives the number of an earlier
// request, the member orders the read after it. It returns the new request's number.
func (c *Client) sendQuery(
	k protocol.Kind, q *tiers.Query, after uint64, trace string, p *pendingRead,
) uint64 {
	if err := c.checkPartsSize(q); err != nil {
		p.fail(readError(q, err))
		return 0
	}
	p.c, p.record = c, protocol.EncodeQuery(q)
	p.record.After, p.record.Trace = after, trace
	if at := c.Contract(q.Path); at.ReplicatedZxids && !at.Linearizable {
		// This member may lag behind the previous one, so require the zxid seen before the
		// failover.
		p.record.AtLeast = max(p.record.AtLeast, c.floor.Load())
	}
	if p.watches = q.Watch != nil; p.watches {
		p.subscription = c.watches.subscribe(q, &p.record.Watch)
	}
	p.call = call{
		kind: k, record: &p.record, pending: &p.Pending, done: p.receive,
		relayable: k == protocol.KindRead && q.IsPiece(),
	}
	return c.rpc.start(&p.call)
}

// receive handles the response to the read.
func (p *pendingRead) receive(body []byte, err error) { p.receiveFor(&p.call, body, err) }

// receiveFor handles the response to x, which is the read's first call or its retry.
func (p *pendingRead) receiveFor(x *call, body []byte, err error) {
	c, s := p.c, p.subscription
	var got protocol.Response
	if err == nil {
		err = decodeResponse(body, &got)
	}
	if x.link != nil { // the request went to a relay
		if err != nil || got.Err.Decode() != nil {
			retry := &call{kind: x.kind, record: x.record} // at the member
			retry.done = func(body []byte, err error) { p.receiveFor(retry, body, err) }
			c.rpc.start(retry)
			return
		}
		got.View.Zxid, got.Zxid, got.View.Seq, got.Seq = 0, 0, 0, 0
	}
	if err != nil {
		c.watches.fail(s)
		p.fail(&tiers.OpError{Op: "read", Path: p.record.Path, Err: err})
		return
	}
	if x.link == nil { // a relay's response has no zxid and is handled outside the inbox
		c.advanceZxid(int64(got.View.Zxid))
	}
	r, memberErr := c.decodeResult(&got)
	if x.link == nil {
		c.recordRejection(&p.record, &r.View, memberErr)
	}
	if p.watches && s == nil { // the watch was already set
		r.View.Armed = memberErr == nil
	}
	// The time for which a client leaves its responses unread does not make them stale.
	err = c.addTransitTime(&p.record, x.sent.Add(time.Duration(got.Held)), &r.View, memberErr)
	stale := errors.Is(err, tiers.ErrStale)
	abandoned := !p.claim()
	detached := errors.Is(memberErr, tiers.ErrSessionMoved) // the client has disconnected
	c.watches.confirm(s, &r.View, memberErr, !stale && !abandoned && !detached)
	if stale {
		r.View = tiers.View{}
	}
	if !abandoned {
		p.Complete(r, err)
	}
}

// decodeResponse decodes the response to a read or a transaction. Its data may alias body.
func decodeResponse(body []byte, to *protocol.Response) error {
	dec := wire.KeptDecoder(body)
	to.Code(&dec)
	if dec.Err() != nil {
		return fmt.Errorf("decode a response: %w", dec.Err())
	}
	return nil
}

// addTransitTime adds the round-trip time to the staleness that the member reported. It returns a
// *tiers.StaleError if v then exceeds the bound of its route, and otherwise err.
func (c *Client) addTransitTime(
	q *protocol.Query, asked time.Time, v *tiers.View, err error,
) error {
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

// Follow implements tiers.Tier.
func (c *Client) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	p := new(pendingRead)
	behind := uint64(0)
	if after != nil {
		switch x := c.rpc.callOf(after); {
		case x != nil:
			behind = x.number
		case !after.Answered():
			return tiers.FollowAnswered(ctx, c, q, after)
		}
	}
	n := c.sendQuery(protocol.KindFollow, &q, behind, sideband.TraceOf(ctx), p)
	if ctx.Done() == nil {
		return &p.Pending
	}
	abandon := func() {
		p.fail(p.Unknown(ctxerr.Of(ctx)))
		// Without a session, later reads may be ordered after the earlier request through this one.
		if n != 0 && (behind == 0 || p.record.Session != 0) {
			p.call.markAbandoned()
		}
	}
	if ctx.Err() != nil {
		abandon()
		c.rpc.cancel(n)
	} else {
		stop := context.AfterFunc(ctx, abandon)
		p.Then(func(tiers.Receipt, error) { stop() })
	}
	return &p.Pending
}

// AddWatch implements tiers.Tier. It waits for the member's confirmation. While disconnected, the
// watch starts with the next connection, and reports changes missed until then.
func (c *Client) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	return c.watches.AddWatch(path, scope, w)
}

// HasWatch implements tiers.Tier.
func (c *Client) HasWatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return c.watches.HasWatch(w, path, scope)
}

// Unwatch implements tiers.Tier.
func (c *Client) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return c.watches.Unwatch(w, path, scope)
}
