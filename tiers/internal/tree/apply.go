package tree

import (
	"fmt"
	"slices"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/control"
)

// Apply applies txn number n of an origin, at the leader's time in milliseconds since the Unix
// epoch. It takes the next zxid if it succeeds, and its events are fired before Apply returns.
//
// A member's numbers begin at 1 with each of its incarnations, and no number is applied twice or
// left out. Errors: ErrRepeat, ErrGap, ErrOldIncarnation (nothing was done, the number is not
// used); else the *tiers.OpError of the op that failed, with all Results in the receipt: nothing
// was done, but the number is used.
func (t *Tree) Apply(at int64, from Origin, n uint64, txn *tiers.Txn) (tiers.Receipt, error) {
	t.mu.Lock()
	r, err := t.apply(at, from, n, txn, make([]tiers.Result, len(txn.Ops)))
	t.mu.Unlock()
	t.changes.callbacks.flush()
	return r, err
}

// ApplyFor is Apply for a txn whose answer nobody here waits for.
func (t *Tree) ApplyFor(at int64, from Origin, n uint64, txn *tiers.Txn) error {
	t.mu.Lock()
	clear(t.results)
	t.results = slices.Grow(t.results[:0], len(txn.Ops))[:len(txn.Ops)]
	_, err := t.apply(at, from, n, txn, t.results)
	if cap(t.results) > maxRetainedCap {
		t.results = nil
	}
	t.mu.Unlock()
	t.changes.callbacks.flush()
	return err
}

func (t *Tree) apply(
	at int64, from Origin, n uint64, txn *tiers.Txn, results []tiers.Result,
) (tiers.Receipt, error) {
	if err := t.writes.advance(from, n, t.changes.bugs); err != nil {
		return tiers.Receipt{Zxid: t.zxid}, err
	}
	a := txnApplier{
		changes: &t.changes,
		at:      t.clock(at), z: t.zxid + 1, from: from, txn: txn, results: results,
	}
	failed, err := a.applyOps(n)
	var r tiers.Receipt
	if err == nil {
		t.commit(a.z, from, txn)
		r = tiers.Receipt{Zxid: a.z, Results: a.results}
	} else {
		r, err = a.fail(failed, err)
	}
	r.Write = from.write(n)
	t.writes.recordOutcome(t.at, from, n, txn, &r, failed, err)
	return r, err
}

// all does the ops, up to the first that fails.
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
	for i := range a.txn.Ops {
		if err := a.applyOp(&a.txn.Ops[i], &a.results[i]); err != nil {
			return i, err
		}
	}
	return 0, nil
}

// succeed makes what was changed the state of commit z. by is its txn; nil: there is none.
func (t *Tree) commit(z tiers.Zxid, from Origin, by *tiers.Txn) {
	t.zxid = z
	t.recordFeedChanges(z)
	if by != nil {
		t.losses.update(&t.changes, by)
	}
	t.changes.recordVersions(from, by)
	for _, ev := range t.changes.events {
		t.hub.Fire(ev)
	}
	t.changes.reset()
}

// applying is one txn on its way into the tree. Each op sees what those before it have changed.
type txnApplier struct {
	*changes
	at       int64
	z        tiers.Zxid // the commit that this will be
	from     Origin
	txn      *tiers.Txn
	results  []tiers.Result
	admitted bool // the session was looked at, and no op has changed it since
}

// fail undoes what the ops before op i did.
func (a *txnApplier) fail(i int, err error) (tiers.Receipt, error) {
	a.rollback()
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
	return tiers.Receipt{Zxid: a.zxid, Results: a.results}, e
}

// admit checks the txn's session: it must not have ended, and a member that it has left may not act
// for it any more. A session that the tree does not know is none of its business.
func (a *txnApplier) checkSession() error {
	if a.admitted || a.txn.Session == 0 {
		return nil
	}
	s := a.sessions.get(a.txn.Session)
	switch {
	case s != nil && s.host != a.from:
		return tiers.ErrSessionMoved
	case s == nil && a.sessions.ended.has(a.txn.Session):
		return tiers.ErrSessionExpired
	}
	a.admitted = true
	return nil
}

func (a *txnApplier) applyOp(op *tiers.Op, r *tiers.Result) error {
	if op.Kind == tiers.OpOpenSession { // also of a session that another member has
		a.admitted = false
		return a.openSession(a.txn.Session, op, a.from, a.z)
	}
	if err := a.checkSession(); err != nil {
		return err
	}
	switch op.Kind {
	case tiers.OpCreate:
		return a.create(op, r)
	case tiers.OpDelete:
		return a.delete(op)
	case tiers.OpSetData:
		return a.setData(op, r)
	case tiers.OpSetACL:
		return a.setACL(op, r)
	case tiers.OpCheck:
		return a.check(op)
	case tiers.OpCloseSession:
		a.admitted = false
		a.endSession(a.txn.Session, a.z, false)
		return nil
	}
	return fmt.Errorf("%w: %v %d", tiers.ErrBadArguments, op.Kind, uint8(op.Kind))
}
