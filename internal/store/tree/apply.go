package tree

import (
	"fmt"

	"github.com/strata-coord/strata/internal/store/control"
	"github.com/strata-coord/strata/tiers"
)

// Apply applies transaction number n from one incarnation (start) of a member, at the leader's
// timestamp in Unix milliseconds. A successful transaction gets the next zxid, and its watch events
// fire before Apply returns.
//
// Each incarnation numbers its transactions from 1, and Apply neither repeats nor skips a number.
// It returns ErrRepeat, ErrGap or ErrOldIncarnation without consuming n. If an op fails, Apply
// rolls the transaction back but consumes n, and returns that op's *tiers.OpError with all results
// in the receipt.
func (t *Tree) Apply(at int64, from Origin, n uint64, txn *tiers.Txn) (tiers.Receipt, error) {
	r := t.ApplyRun(at, from, n, []tiers.Txn{*txn}, nil)[0]
	return r.Receipt(), r.Err
}

// apply applies the next transaction of the run that a belongs to.
func (t *Tree) apply(
	a *txnApplier, at int64, n uint64, txn *tiers.Txn, results []tiers.Result,
) Applied {
	if err := t.writes.advance(a.from, n, t.changes.bugs); err != nil {
		return Applied{Zxid: t.zxid, Err: err}
	}
	a.at, a.z, a.txn, a.results, a.readBytes = t.clock(at), t.zxid+1, a.atLevel(txn), results, 0
	a.ancestorCost = 0
	a.inherited = nil // the cached ACLs depend on the caller
	failed, err := a.applyOps(n)
	if err == nil {
		t.commit(a.z, a.from, txn)
	} else {
		err = a.fail(failed, err)
	}
	r := Applied{Zxid: t.zxid, Results: results, Write: a.from.write(n), Err: err}
	t.writes.outcomes.add(newOutcome(t.at, a.from, n, txn, &r, failed), t.snapshotting.Load())
	return r
}

// applyOps applies the transaction's ops in order, and returns the index and error of the first
// that fails.
func (a *txnApplier) applyOps(n uint64) (failed int, err error) {
	if a.writes.isBarred(a.from, n, a.txn) {
		return 0, tiers.ErrSealed
	}
	if len(a.txn.Ops) == 0 {
		return 0, a.checkSession()
	}
	if a.level >= Level2 {
		if i, err := control.Authorize(controlState{a.content}, a.txn); err != nil {
			return i, err
		}
	}
	if a.level >= Level3 {
		if i, err := control.AuthorizeQuotas(controlState{a.content}, a.txn); err != nil {
			return i, err
		}
	}
	for i := range a.txn.Ops {
		if err := a.applyOp(&a.txn.Ops[i], &a.results[i]); err != nil {
			return i, err
		}
	}
	return 0, nil
}

// commit finalizes the pending changes with zxid z, adds them to the version histories and the
// change logs, and fires their watch events. The transaction argument is nil if no client made the
// changes, as in a session expiry.
func (t *Tree) commit(z tiers.Zxid, from Origin, by *tiers.Txn) {
	t.zxid = z
	t.changes.recordFeedChanges(&t.history, z)
	if by != nil {
		t.losses.update(&t.changes, by)
	}
	t.changes.recordVersions(from, by)
	if t.logs.config != nil {
		t.logChanges(z)
	}
	t.summary.update(&t.content)
	if t.Quarantined() == nil {
		t.changes.markHeads()
		t.hub.Fire(t.changes.events...)
	}
	t.changes.reset()
}

// txnApplier applies the transactions of one run. Each op sees the changes of the ops before it.
type txnApplier struct {
	*changes
	at       int64
	z        tiers.Zxid // the zxid that the transaction gets if it succeeds
	from     Origin
	txn      *tiers.Txn
	results  []tiers.Result
	hint     hint            // locates the znode of the first op
	admitted tiers.SessionID // has passed checkSession, and has not changed since

	readBytes    int // total size of the results of get ops so far
	ancestorCost int // total cost of the ancestors that the ops have created; see autocreate.MaxCost
	inherited    map[inheritance]*acl
}

// fail rolls back the transaction after op i has failed, and builds its results and error.
func (a *txnApplier) fail(i int, err error) error {
	a.rollback()
	a.admitted = 0
	for j := range a.results {
		switch {
		case j < i:
			a.results[j] = tiers.Result{Err: tiers.ErrRolledBack}
		case j > i:
			a.results[j] = tiers.Result{Err: tiers.ErrNotTried}
		default:
			a.results[j] = tiers.Result{Err: err}
		}
	}
	e := &tiers.OpError{Op: "txn", Err: err}
	if i < len(a.txn.Ops) {
		e.Op, e.Path = a.txn.Ops[i].Kind.String(), a.txn.Ops[i].Path
	}
	return e
}

// checkSession rejects a transaction whose session has ended, is terminating or has moved to a
// different member. It accepts sessions that the tree does not know, because sessions are
// replicated only when necessary.
func (a *txnApplier) checkSession() error {
	if a.txn.Session == a.admitted || a.txn.Session == 0 {
		return nil
	}
	s := a.sessions.get(a.txn.Session)
	switch {
	case s != nil && s.terminating:
		return tiers.ErrSessionExpired
	case s != nil && s.host != a.from:
		return tiers.ErrSessionMoved
	case s == nil && a.sessions.ended.has(a.txn.Session):
		return tiers.ErrSessionExpired
	}
	a.admitted = a.txn.Session
	return nil
}

func (a *txnApplier) applyOp(op *tiers.Op, r *tiers.Result) error {
	if op.Kind == tiers.OpOpenSession { // skips checkSession, so it can take over a session
		a.admitted = 0
		return a.openSession(a.txn.Session, op, a.from, a.z)
	}
	if err := a.checkSession(); err != nil {
		return err
	}
	switch op.Kind {
	case tiers.OpCreate:
		return a.autoCreate(op, r, a.create(op, r))
	case tiers.OpDelete:
		return a.delete(op)
	case tiers.OpSetData:
		return a.autoCreate(op, r, a.setData(op, r))
	case tiers.OpSetACL:
		return a.setACL(op, r)
	case tiers.OpCheck, tiers.OpCheckMissing, tiers.OpCheckMzxid, tiers.OpCheckCzxid:
		return a.check(op)
	case tiers.OpGet:
		return a.get(op, r)
	case tiers.OpCloseSession:
		a.admitted = 0
		a.endSession(a.txn.Session, a.z, false)
		return nil
	case OpRaiseCounter:
		if a.level >= Level5 {
			return a.raiseCounter(op)
		}
	}
	return fmt.Errorf("%w: %v %d", tiers.ErrBadArguments, op.Kind, uint8(op.Kind))
}
