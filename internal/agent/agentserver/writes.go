package agentserver

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

func (ac *agentConn) submit(f protocol.Frame, arrival time.Time) error {
	var t protocol.Txn
	dec := wire.Decoder(f.Body)
	t.Code(&dec)
	if dec.Err() != nil {
		return fmt.Errorf("decode a transaction: %w", dec.Err())
	}
	who, clients, err := ac.auth.callers(t.Caller)
	asked := t.Decode(who)
	if len(who) == 0 && ac.auth.agent.Name != "" {
		asked.Caller = []tiers.Identity{tiers.Tag(ac.auth.agent.Name)}
	}
	if len(who) == 0 && len(t.Caller) > 0 {
		// The agent made this request anonymously. Mark it as Anyone, because an empty caller would
		// be mistaken for in-process code.
		asked.Caller = append(asked.Caller, tiers.Anyone)
	}
	ac.auth.markReporter(&asked)
	if err == nil {
		ac.auth.expandAuthACLs(asked.Ops, who, clients)
		err = ac.checkSession(asked.Session)
	}
	if err == nil && t.Attachment != 0 {
		err = ac.joinPipeline(&asked, &t)
	}
	for i := range asked.Ops {
		if k := asked.Ops[i].Kind; k == tiers.OpOpenSession || k == tiers.OpCloseSession {
			err = &tiers.OpError{Op: k.String(), Err: tiers.ErrBadArguments}
		}
	}
	if err != nil {
		r := tiers.Receipt{Results: tiers.FailedResults(len(asked.Ops), 0, err)}
		response := protocol.EncodeResponse(&r, err)
		ac.respond(f.Number, 100, func() any { return &response })
		return nil
	}
	if err := ac.admit(&f); err != nil {
		return err
	}
	ctx := withTrace(ac.detached, t.Trace)
	r := ac.newRequest(&f, asked.Session)
	r.arrival = arrival
	if ac.server.turns.Validates(asked.Ops) {
		ac.submitValidated(ctx, r, asked)
	} else {
		r.await(sideband.SubmitInOrder(ctx, ac.tier, asked))
	}
	return nil
}

// submitValidated submits a transaction that the tier validates, without blocking the reader.
func (ac *agentConn) submitValidated(ctx context.Context, r *request, txn tiers.Txn) {
	b := &ac.backlog
	b.run(func() {
		p := sideband.SubmitInOrder(ctx, ac.tier, txn)
		if !txn.Waited && ac.throttles() {
			b.throttled.Add(1)
			p.Then(func(tiers.Receipt, error) { b.throttled.Add(-1) })
		}
		r.await(p)
	})
}

// joinPipeline assigns txn to the pipeline of the attachment that its record names. It fails if
// that attachment has lost the session.
func (ac *agentConn) joinPipeline(txn *tiers.Txn, record *protocol.Txn) error {
	ac.mu.Lock()
	l, held := ac.leases[record.Attachment]
	ac.mu.Unlock()
	if !held || l.ID != txn.Session {
		return &tiers.OpError{Op: "session", Err: tiers.ErrSessionMoved}
	}
	txn.Pipeline = l.Pipeline
	if record.Restart {
		l.Pipeline.Reset()
	}
	return nil
}

func (ac *agentConn) outcome(f protocol.Frame) error {
	var q protocol.OutcomeQuery
	if err := wire.Unmarshal(f.Body, &q); err != nil {
		return err
	}
	if err := ac.checkOutcomeQuery(&q); err != nil {
		ac.respond(f.Number, 100, func() any {
			return &protocol.Outcome{Err: protocol.EncodeError(err)}
		})
		return nil
	}
	if err := ac.admit(&f); err != nil {
		return err
	}
	ac.work.Go(func() {
		defer ac.finish(&f)
		var sent time.Time
		if q.Sent != 0 {
			sent = time.UnixMilli(q.Sent)
		}
		o, err := ac.cfg.Outcome(
			ac.ctx, tiers.SessionID(q.Session), tiers.RequestID(q.Request), sent, q.Settle,
		)
		ac.respond(f.Number, 200, func() any {
			return &protocol.Outcome{
				Err: protocol.EncodeError(err), Fate: uint8(o.Fate),
				Write: protocol.EncodeWriteID(o.Write),
				Zxid:  int64(o.Zxid), Path: o.Path, Op: int32(o.Op),
				Why:     protocol.EncodeError(o.Err),
				Version: o.Version,
			}
		})
	})
	return nil
}
