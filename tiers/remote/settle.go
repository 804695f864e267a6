package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// write is a txn with what is needed to find out what became of it.
type write struct {
	txn    tiers.Txn
	record txn
	answer *tiers.Pending
	// session and request are what it was sent with last, and after a time, by the members' clocks,
	// before that. Guarded by Client.mu.
	session  tiers.SessionID
	password []byte // of session
	request  tiers.RequestID
	after    time.Time
	// again: it may have been applied before, in a tree that does not remember.
	again bool
	// sealed is set once an attempt that carried the caller's request ID has been sealed.
	sealed bool
}

// prepare assigns w a session and a write ID, by which any member can look up its outcome, and
// returns the record to send. Callers hold c.mu.
func (w *write) prepare(c *Client) *txn {
	r := w.record
	ephemeral := slices.ContainsFunc(w.txn.Ops, func(o tiers.Op) bool {
		return o.Kind == tiers.OpCreate && o.Mode.IsEphemeral()
	})
	if r.Session == 0 && !ephemeral {
		r.Session = int64(c.self)
	}
	r.Request = uint64(w.nextID(c, tiers.SessionID(r.Session)))
	// Who sent it before may not hear that nothing was done.
	if w.again || w.sealed {
		r.Waits, r.Lines = false, false
	}
	w.session, w.request = tiers.SessionID(r.Session), tiers.RequestID(r.Request)
	w.after = c.server
	if p := c.table.password(w.session); p != nil {
		w.password = p
	}
	return &r
}

// errStandsStill: another member may do better.
var errStandsStill = fmt.Errorf("nothing has happened for %v", resumeTimeout)

// resume has a new member take over what the last one had: sessions first, then watches, then
// writes without an answer.
func (c *Client) resume(l *link, w *welcome) error {
	ctx, cancel := context.WithCancelCause(c.ctx)
	defer cancel(nil)
	l.patience = time.AfterFunc(resumeTimeout, func() { cancel(errStandsStill) })
	defer l.patience.Stop()
	if err := c.handled(ctx); err != nil {
		return fmt.Errorf("handle what the last member has said: %w", err)
	}
	c.where.meet(w.Cluster)
	c.floor.Store(c.seen.Load())
	if err := c.table.resume(ctx, l, w.Alone); err != nil {
		return fmt.Errorf("attach the sessions: %w", err)
	}
	c.openOwn(ctx, l)
	if err := l.reason(); err != nil { // without that session, writes could not be settled
		return err
	}
	if err := rearm(ctx, c, l); err != nil {
		return fmt.Errorf("arm the watches: %w", err)
	}
	if err := c.settle(ctx, l); err != nil {
		return fmt.Errorf("ask what became of writes: %w", err)
	}
	return nil
}

// handled returns when all is handled that has come until now: a session that the last member has
// granted is to be taken over, too.
func (c *Client) handled(ctx context.Context) error {
	over := make(chan struct{})
	c.inbox.put(func() { close(over) })
	select {
	case <-over:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// settle finds out what became of the writes that the last member has not answered. Those that were
// not applied stay, to be sent again.
func (c *Client) settle(ctx context.Context, l *link) error {
	sent, reads := make(map[tiers.SessionID][]uint64), make(map[look][]uint64)
	var doubtful []*call
	c.mu.Lock()
	for _, n := range slices.Sorted(maps.Keys(c.calls)) {
		x := c.calls[n]
		if q, ok := x.record.(*query); ok && q.Session != 0 && !x.sent.IsZero() {
			at := look{tiers.SessionID(q.Session), q.Path}
			reads[at] = append(reads[at], n)
		}
		switch w := x.write; {
		case w == nil || x.sent.IsZero():
		case !c.replicated(w):
			if w.again = true; w.sequential() {
				doubtful = append(doubtful, x)
				delete(c.calls, n)
			}
		case w.request == 0:
			doubtful = append(doubtful, x)
			delete(c.calls, n)
		default:
			sent[w.session] = append(sent[w.session], n)
		}
	}
	c.mu.Unlock()
	for _, x := range doubtful {
		c.inbox.put(func() { x.abandon(errLost) })
	}
	return together(slices.Collect(maps.Values(sent)), func(numbers []uint64) error {
		return c.settleSession(ctx, l, numbers, reads)
	})
}

// settleSession settles the writes of one session, from the last to the first: they apply in order,
// so none that is still under way can overtake one that has been sealed. When one was decided, so
// were all before it, and those can be asked for at once.
func (c *Client) settleSession(
	ctx context.Context, l *link, numbers []uint64, reads map[look][]uint64,
) error {
	for i, n := range slices.Backward(numbers) {
		decided, err := c.settleOne(ctx, l, n, reads)
		if err != nil {
			return err
		}
		if decided {
			return together(numbers[:i], func(n uint64) error {
				_, err := c.settleOne(ctx, l, n, reads)
				return err
			})
		}
	}
	return nil
}

// together does all at once, and returns the first error when it is over.
func together[T any](all []T, do func(T) error) error {
	var work sync.WaitGroup
	errs := make(chan error, len(all))
	for _, x := range all {
		work.Go(func() {
			if err := do(x); err != nil {
				errs <- err
			}
		})
	}
	work.Wait()
	close(errs)
	return <-errs
}

// replicated tells whether the tree of w's paths remembers what became of it.
func (c *Client) replicated(w *write) bool {
	return len(w.txn.Ops) == 0 || c.Contract(w.txn.Ops[0].Path).ReplicatedZxids
}

// sequential tells whether w must not be sent twice: nobody could say which name it made.
func (w *write) sequential() bool {
	return slices.ContainsFunc(w.txn.Ops, func(o tiers.Op) bool {
		return o.Kind == tiers.OpCreate && o.Mode.IsSequential()
	})
}

// settleOne settles a write, and tells whether the tree has decided it: else it is sealed.
func (c *Client) settleOne(
	ctx context.Context, l *link, n uint64, reads map[look][]uint64,
) (bool, error) {
	c.mu.Lock()
	x := c.calls[n]
	w := x.write
	q := &outcomeQuery{
		Session: int64(w.session), Request: uint64(w.request), Sent: w.after.UnixMilli(),
		Settle: true, Password: w.password,
	}
	c.mu.Unlock()
	var o outcome
	for {
		_, err := c.ask(ctx, l, kindOutcome, q, &o)
		if err != nil {
			return false, err
		}
		err = o.Err.error()
		if err == nil {
			l.goesOn()
			break
		}
		if !errors.Is(err, tiers.ErrUnavailable) {
			return false, err
		}
		select {
		case <-time.After(attachPause):
		case <-ctx.Done():
			return false, err
		}
	}
	fate := tiers.Fate(o.Fate)
	if fate == tiers.FateNever || errors.Is(o.Why.error(), tiers.ErrSessionMoved) {
		// In the second case it came after the session had been attached here, from the old member.
		c.mu.Lock()
		x.sent = time.Time{}
		w.sealed = w.txn.Request != 0
		c.mu.Unlock()
		return false, nil
	}
	r, err := tiers.Receipt{Zxid: tiers.Zxid(o.Zxid), Write: o.Write.write()}, error(nil)
	switch fate {
	case tiers.FateApplied:
		if r.Results, err = c.recall(ctx, l, w, &o); errors.Is(err, errAskAgain) {
			return false, err
		}
		c.overtaken(w, n, reads)
	case tiers.FateFailed:
		i := min(int(o.Op), max(len(w.txn.Ops)-1, 0))
		if err = o.Why.error(); len(w.txn.Ops) > 0 {
			op := &w.txn.Ops[i]
			err = &tiers.OpError{Op: op.Kind.String(), Path: op.Path, Err: err}
		}
		r.Results = tiers.FailedResults(len(w.txn.Ops), i, err)
	default:
		err = &tiers.UnknownOutcomeError{
			Cause: fmt.Errorf("%w; what became of the write: %v", errLost, fate), Write: r.Write,
		}
	}
	c.mu.Lock()
	delete(c.calls, n)
	c.mu.Unlock()
	c.inbox.put(func() {
		c.watches.deferred.resolve(c, o.Zxid)
		w.answer.Complete(r, err)
	})
	return true, nil
}

// look is a znode that a session reads.
type look struct {
	session tiers.SessionID
	path    string
}

// overtaken fails the reads of a session that were sent ahead of write n, and would show now what
// that has made.
func (c *Client) overtaken(w *write, n uint64, reads map[look][]uint64) {
	var over []*call
	c.mu.Lock()
	for i := range w.txn.Ops {
		op := &w.txn.Ops[i]
		paths := []string{op.Path}
		if op.Kind == tiers.OpCreate || op.Kind == tiers.OpDelete {
			paths = append(paths, tiers.ParentPath(op.Path))
		}
		for _, at := range paths {
			for _, r := range reads[look{w.txn.Session, at}] {
				if x := c.calls[r]; x != nil && r < n {
					over = append(over, x)
					delete(c.calls, r)
				}
			}
		}
	}
	c.mu.Unlock()
	for _, x := range over {
		c.inbox.put(func() { x.abandon(errLost) })
	}
}

// errAskAgain: the connection was lost on the way to an answer; the next member has it.
var errAskAgain = errors.New("the connection is lost")

// recall returns the results of a txn that was applied, whose answer is lost: see made for the
// Stats. Error: tiers.ErrUnknownOutcome if several names with numbers were made, of which the
// cluster remembers the first, or if the version that a setData produced cannot be determined.
func (c *Client) recall(
	ctx context.Context, l *link, w *write, o *outcome,
) ([]tiers.Result, error) {
	rs := make([]tiers.Result, len(w.txn.Ops))
	first := true // of the creates
	recorded := o.Version
	for i := range w.txn.Ops {
		op := &w.txn.Ops[i]
		path := op.Path
		if op.Kind == tiers.OpCreate {
			if first {
				path = o.Path
			} else if op.Mode.IsSequential() {
				return nil, &tiers.UnknownOutcomeError{
					Cause: errors.New("applied, but the names are not remembered"),
					Write: o.Write.write(),
				}
			}
			first = false
			rs[i].Path = path
		}
		if op.Kind == tiers.OpDelete || op.Kind == tiers.OpCheck {
			continue
		}
		var got answer
		q := &query{Path: path, AtLeast: o.Zxid, Caller: w.record.Caller}
		if _, err := c.ask(ctx, l, kindRead, q, &got); err != nil {
			return nil, fmt.Errorf("%w: %w", errAskAgain, err)
		}
		rs[i].Stat = w.made(i, tiers.Zxid(o.Zxid), got.View.Stat.stat())
		if op.Kind != tiers.OpSetData {
			continue
		}
		if recorded != 0 {
			rs[i].Stat.Version, recorded = recorded, 0
		} else if op.Version == tiers.AnyVersion && got.View.Stat.Mzxid != o.Zxid {
			return nil, &tiers.UnknownOutcomeError{
				Cause: fmt.Errorf("applied, but the resulting version of %s is unknown", path),
				Write: o.Write.write(),
			}
		}
	}
	return rs, nil
}

// made reconstructs the Stat that op i produced in commit z from the znode's current Stat, which is
// zero if the znode was deleted. The version of an unconditional setData is valid only if the znode
// has not been modified since z.
func (w *write) made(i int, z tiers.Zxid, now tiers.Stat) tiers.Stat {
	op := &w.txn.Ops[i]
	s := now
	if op.Kind == tiers.OpCreate && now.Czxid != z || now.Czxid > z || now.Czxid == 0 {
		s = tiers.Stat{Czxid: z, Pzxid: z} // it is gone, or another one has its name
		if op.Kind == tiers.OpCreate && op.Mode.IsEphemeral() {
			s.EphemeralOwner = w.txn.Session
		}
	}
	if op.Kind == tiers.OpSetACL {
		if op.Version != tiers.AnyVersion {
			s.Aversion = op.Version + 1
		}
		return s
	}
	s.Mzxid, s.DataLength = z, int32(len(op.Data))
	switch {
	case op.Kind == tiers.OpCreate:
		s.Version = 0
	case op.Version != tiers.AnyVersion:
		s.Version = op.Version + 1
	default:
		for _, later := range w.txn.Ops[i+1:] {
			if later.Kind == tiers.OpSetData && later.Path == op.Path {
				s.Version--
			}
		}
	}
	return s
}

// confirm answers a txn that was sent twice to a tree that remembers no txns, and was refused the
// second time: perhaps because the first one had been applied.
func (c *Client) confirm(w *write, r tiers.Receipt, err error) {
	op := &w.txn.Ops[0]
	switch {
	case len(w.txn.Ops) == 1 && op.Kind == tiers.OpDelete && errors.Is(err, tiers.ErrNoNode):
		w.answer.Complete(tiers.Receipt{Zxid: r.Zxid, Results: make([]tiers.Result, 1)}, nil)
		return
	case len(w.txn.Ops) != 1 || op.Kind != tiers.OpCreate || !errors.Is(err, tiers.ErrNodeExists):
		w.answer.Complete(r, err)
		return
	}
	read := new(tiers.Pending)
	c.query(kindRead, &tiers.Query{Path: op.Path, Want: tiers.WantData, Caller: w.txn.Caller}, 0,
		"", read)
	read.Then(func(now tiers.Receipt, failed error) {
		owner := tiers.SessionID(0)
		if op.Mode.IsEphemeral() {
			owner = w.txn.Session
		}
		if failed == nil && now.View.Stat.EphemeralOwner == owner &&
			bytes.Equal(now.View.Data, op.Data) {
			r.Results = []tiers.Result{{Path: op.Path, Stat: now.View.Stat}}
			err = nil
		}
		w.answer.Complete(r, err)
	})
}
