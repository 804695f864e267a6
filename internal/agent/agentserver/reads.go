package agentserver

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// read handles KindRead and KindFollow.
func (ac *agentConn) read(f protocol.Frame) error {
	var record protocol.Query
	dec := wire.Decoder(f.Body)
	record.Code(&dec)
	if dec.Err() != nil {
		return fmt.Errorf("decode a query: %w", dec.Err())
	}
	who, _, err := ac.auth.callers(record.Caller)
	q := record.Decode(who)
	if err == nil {
		err = ac.checkSession(q.Session)
	}
	if err == nil && q.Want == tiers.WantParts && !tiers.ReadsParts(ac.tier) {
		err = fmt.Errorf("%w: this member does not accept queries with parts", tiers.ErrBadArguments)
	}
	if err == nil && q.Want == tiers.WantScan && !tiers.Scans(ac.tier, q.Path) {
		err = fmt.Errorf("%w: this member cannot scan the path", tiers.ErrContract)
	}
	positioned := q.Prefix && q.AtLeast > 0 || record.Watch.Rearm && record.Watch.Since > 0
	if err == nil && positioned && ac.server.hidesZxid() && ac.tier.Contract(q.Path).ReplicatedZxids {
		err = &tiers.StaleError{Path: q.Path}
	}
	discardable := f.Kind == protocol.KindRead && record.Watch.Number == 0
	if err == nil && discardable && ac.backlog.isCanceled(f.Number) {
		err = context.Canceled
	}
	if err != nil {
		ac.respondError(f.Number, err)
		return nil
	}
	if discardable && turns.Needed(&q) {
		ac.readSubtree(withTrace(ac.ctx, record.Trace), &f, &q)
		return nil
	}
	if err := ac.admit(&f); err != nil {
		return err
	}
	ac.reportUnchanged()
	r := ac.newRequest(&f, q.Session)
	if r.watch, err = ac.registerWatch(&record.Watch); err != nil {
		ac.finish(&f)
		return ac.reject(f.Number, err)
	}
	if r.watch != nil {
		q.Watch = r.watch.spec(&record.Watch)
	}
	r.discardable = discardable
	if f.Kind == protocol.KindRead && !ac.readsLikeFollow(&q) {
		ac.startRead(withTrace(ac.ctx, record.Trace), r, q)
		return nil
	}
	// An ordered read occupies no goroutine, and cancellation would cost more than the read. If the
	// agent has abandoned it, its watch is removed afterwards.
	after := ac.pending.predecessor(q.Session, record.After)
	r.await(ac.tier.Follow(withTrace(ac.detached, record.Trace), q, after))
	return nil
}

// readsLikeFollow reports whether Follow can replace Read for q. That holds for a plain
// linearizable read of the replicated tree, unless rate limits apply, which Follow ignores.
func (ac *agentConn) readsLikeFollow(q *tiers.Query) bool {
	if q.Want > tiers.WantData || q.Session != 0 || q.Watch != nil || q.Prefix || q.Local ||
		q.AtLeast != 0 || q.IsPiece() || ac.throttles() {
		return false
	}
	c := ac.tier.Contract(q.Path)
	return c.Linearizable && c.ReplicatedZxids
}

// startRead runs a blocking read, which the agent can cancel, on another goroutine.
func (ac *agentConn) startRead(ctx context.Context, r *request, q tiers.Query) {
	ctx, cancel := context.WithCancel(ctx)
	ac.setCancel(r.number, cancel)
	ac.work.Go(func() {
		v, err := ac.tier.Read(ctx, q)
		ac.clearCancel(r.number)
		cancel()
		r.respondView(&v, err)
	})
}

// setCancel makes a KindCancel frame for request n call cancel, until clearCancel is called.
func (ac *agentConn) setCancel(n uint64, cancel context.CancelFunc) {
	ac.mu.Lock()
	defer ac.mu.Unlock()
	if ac.cancels == nil {
		ac.cancels = make(map[uint64]context.CancelFunc)
	}
	ac.cancels[n] = cancel
}

// cancelRequest cancels request n if it is a blocking read, or if its large response is queued.
func (ac *agentConn) cancelRequest(n uint64) {
	ac.mu.Lock()
	cancel := ac.cancels[n]
	ac.mu.Unlock()
	if cancel != nil {
		cancel()
	}
}

func (ac *agentConn) clearCancel(n uint64) {
	ac.mu.Lock()
	defer ac.mu.Unlock()
	delete(ac.cancels, n)
}

// readChunk handles a read at a relay, which serves only chunks of large values.
func (ac *agentConn) readChunk(f protocol.Frame) error {
	var q protocol.Query
	if err := wire.Unmarshal(f.Body, &q); err != nil {
		return err
	}
	if asked := q.Decode(nil); !asked.IsPiece() {
		ac.respondError(f.Number, errFeedsOnly)
		return nil
	}
	if err := ac.admit(&f); err != nil {
		return err
	}
	r := ac.newRequest(&f, 0)
	ac.work.Go(func() {
		v, err := ac.tier.Read(ac.ctx, tiers.Query{Path: q.Path, Want: tiers.WantData})
		r.respondView(&v, err)
	})
	return nil
}
