package agentclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

// write is a transaction with the state needed to determine its outcome after a failover.
type write struct {
	txn    tiers.Txn
	record protocol.Txn
	answer *tiers.Pending
	holder *heldSession // nil if this client does not hold the session
	// replicated is set if the write goes to the replicated tree, which records its outcome.
	replicated bool
	strict     bool // the caller has set txn.Pipeline, so a dropped write stops all later ones
	// session and request are the IDs with which the write was last sent, and with which its
	// outcome is looked up. The field named after is the earliest time at which it can have been
	// sent, on the members' clocks. Guarded by dispatcher.mu.
	session  tiers.SessionID
	password []byte // the password of session
	request  tiers.RequestID
	after    time.Time
	// maybeApplied is set if an earlier attempt to send the write may have been applied, in a tier
	// that cannot look up the outcomes of transactions.
	maybeApplied bool
	// sealed is set once the cluster has guaranteed never to apply an earlier attempt of this write
	// that used the caller's request ID. The write must then be resent with a different ID.
	sealed bool
	// overtaken is set once a later write of the session has a final result. Resending this write
	// would then reorder the two.
	overtaken bool
	// claims is set once the write counts toward leaseState.creating. Guarded by sessionTable.mu.
	claims bool
	// abandonedAt is like call.abandonedAt, which a write does not use, because it can take several
	// calls. Guarded by dispatcher.mu.
	abandonedAt uint64
}

// prepare assigns w a session and a write ID, by which any member can look up its outcome, and
// returns the record to send on l. Callers hold dispatcher.mu.
func (w *write) prepare(d *dispatcher, l *protocol.Link) *protocol.Txn {
	r := w.record
	r.Attachment = d.c.sessions.attachmentFor(w, l)
	if r.Session == 0 && !w.ephemeral() {
		r.Session = int64(d.ownSession)
	}
	r.Request = uint64(w.nextID(d, tiers.SessionID(r.Session)))
	// A resent write must not be throttled, because a throttling error promises that the write had
	// no effect, and an earlier attempt may have had one.
	if w.maybeApplied || w.sealed {
		r.Waits, r.Lines = false, false
	}
	w.session, w.request = tiers.SessionID(r.Session), tiers.RequestID(r.Request)
	w.after = d.memberTime
	if p := d.c.sessions.password(w.session); p != nil {
		w.password = p
	}
	return &r
}

// recovery restores the client's sessions, watches and in-flight writes on a new connection, before
// that connection accepts requests.
type recovery struct {
	c     *Client
	link  *protocol.Link
	stall *time.Timer // aborts a recovery that makes no progress
}

// progress restarts the stall timer.
func (rc *recovery) progress() { rc.stall.Reset(rc.extended(stallTimeout)) }

// extended adds to a timeout the round trips that one step of a recovery can take, including those
// between the members.
func (rc *recovery) extended(timeout time.Duration) time.Duration {
	return timeout + 10*min(time.Duration(rc.link.RoundTrip.Load()), peernet.MaxRoundTrip)
}

// errStalled aborts a recovery, so that the client tries another member.
var errStalled = fmt.Errorf("recovery after a member failover made no progress for %v", stallTimeout)

// run reattaches sessions, restores watches, and then determines the outcome of unanswered writes.
// It first drains the inbox, so that sessions granted by the previous member are included.
func (rc *recovery) run(w *protocol.Welcome) error {
	c, l := rc.c, rc.link
	ctx, cancel := context.WithCancelCause(c.ctx)
	defer cancel(nil)
	rc.stall = time.AfterFunc(rc.extended(stallTimeout), func() { cancel(errStalled) })
	defer rc.stall.Stop()
	if err := c.inbox.flush(ctx); err != nil {
		return fmt.Errorf("process responses from the previous member: %w", err)
	}
	c.topology.setCluster(w.Cluster)
	c.floor.Store(c.seen.Load())
	if err := c.sessions.reattachAll(ctx, rc, w.Alone); err != nil {
		return fmt.Errorf("reattach sessions: %w", err)
	}
	c.sessions.openOwn(ctx, l)
	// Check whether the connection failed while the client opened its internal session, because
	// openOwn returns no error. Writes without a session are sent in that session, so that their
	// outcomes can be looked up after the next failover.
	if err := l.Err(); err != nil {
		return err
	}
	if err := rc.rearm(ctx); err != nil {
		return fmt.Errorf("restore watches: %w", err)
	}
	if err := rc.settle(ctx); err != nil {
		return fmt.Errorf("look up the outcomes of unanswered writes: %w", err)
	}
	c.rpc.failOvertakenReads()
	return nil
}

// settle determines the outcome of the writes that the previous member did not answer. Writes that
// were not applied remain outstanding and are resent.
func (rc *recovery) settle(ctx context.Context) error {
	c := rc.c
	sent := make(map[tiers.SessionID][]*call)
	var doubtful []*call
	c.rpc.mu.Lock()
	for _, n := range slices.Sorted(maps.Keys(c.rpc.calls)) {
		x := c.rpc.calls[n]
		switch w := x.write; {
		case w == nil || x.sent.IsZero():
		case !w.replicated:
			c.sessions.markApplied(w, n)
			// Applying a write twice could reorder it with later ones, or change its result.
			// That includes a write whose path has moved to the replicated tree in the meantime.
			w.maybeApplied = true
			moved := len(w.txn.Ops) > 0 && c.Contract(w.txn.Ops[0].Path).ReplicatedZxids
			if w.strict || w.sequential() || moved {
				c.sessions.markLost(w, n)
				doubtful = append(doubtful, x)
				delete(c.rpc.calls, n)
			}
		case w.request == 0:
			c.sessions.markApplied(w, n)
			doubtful = append(doubtful, x)
			delete(c.rpc.calls, n)
		default:
			sent[w.session] = append(sent[w.session], x)
		}
	}
	c.rpc.mu.Unlock()
	for _, x := range doubtful {
		c.inbox.put(func() { x.abandon(errConnLost) })
	}
	return runAll(slices.Collect(maps.Values(sent)), func(calls []*call) error {
		return rc.settleSession(ctx, calls)
	})
}

// settleSession determines the outcomes of one session's unanswered writes. Looking up a write that
// was not applied also bars it from being applied later. The lookups go from last to first, so that
// a later write that is still in flight cannot be applied after an earlier one was barred. Once a
// write is found to have been applied or to have failed, all earlier ones are final too, and are
// queried concurrently.
func (rc *recovery) settleSession(ctx context.Context, calls []*call) error {
	for i, x := range slices.Backward(calls) {
		decided, err := rc.settleOne(ctx, x)
		if err != nil {
			return err
		}
		if decided {
			rc.c.rpc.mu.Lock()
			for _, x := range calls[:i] {
				x.write.overtaken = true
			}
			rc.c.rpc.mu.Unlock()
			return runAll(calls[:i], func(x *call) error {
				_, err := rc.settleOne(ctx, x)
				return err
			})
		}
	}
	return nil
}

// runAll calls the function concurrently for each element, waits for all calls, and returns the
// first error.
func runAll[T any](all []T, do func(T) error) error {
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

// ephemeral reports whether w creates an ephemeral znode.
func (w *write) ephemeral() bool {
	return slices.ContainsFunc(w.txn.Ops, func(o tiers.Op) bool {
		return o.Kind == tiers.OpCreate && o.Mode.IsEphemeral()
	})
}

// sequential reports whether w creates a sequential znode, which makes it unsafe to send twice.
func (w *write) sequential() bool {
	return slices.ContainsFunc(w.txn.Ops, func(o tiers.Op) bool {
		return o.Kind == tiers.OpCreate && o.Mode.IsSequential()
	})
}

// settleOne looks up the outcome of the write x. It returns true if the write has a final result,
// and false if it was never applied and must be resent. failSession can withdraw x at any time.
func (rc *recovery) settleOne(ctx context.Context, x *call) (bool, error) {
	c, l, n, w := rc.c, rc.link, x.number, x.write
	c.rpc.mu.Lock()
	q := &protocol.OutcomeQuery{
		Session: int64(w.session), Request: uint64(w.request), Sent: w.after.UnixMilli(),
		Settle: true, Password: w.password,
	}
	overtaken := w.overtaken
	c.rpc.mu.Unlock()
	var o protocol.Outcome
	for {
		c.rpc.mu.Lock()
		withdrawn := c.rpc.calls[n] == nil
		c.rpc.mu.Unlock()
		if withdrawn {
			return true, nil
		}
		_, err := c.rpc.roundTrip(ctx, l, protocol.KindOutcome, q, &o)
		if err != nil {
			return false, err
		}
		err = o.Err.Decode()
		if err == nil {
			rc.progress()
			break
		}
		if q.Password == nil && errors.Is(err, tiers.ErrBadPassword) {
			// The client did not hold the session, so every member would refuse the lookup.
			o.Fate = uint8(tiers.FateAmbiguous)
			break
		}
		if !retry.Transient(err) || retry.Sleep(ctx, retryDelay) != nil {
			return false, err
		}
	}
	fate := tiers.Fate(o.Fate)
	if errors.Is(o.Why.Decode(), tiers.ErrSessionMoved) {
		// The write had no effect: the previous member submitted it after its session had already
		// moved to the current member, so the cluster rejected it.
		fate = tiers.FateNever
	}
	if fate == tiers.FateNever && !overtaken {
		c.rpc.mu.Lock()
		if c.rpc.calls[n] != nil {
			x.sent = time.Time{}
			w.sealed = w.txn.Request != 0
		}
		c.rpc.mu.Unlock()
		return false, nil
	}
	r, err := tiers.Receipt{Zxid: tiers.Zxid(o.Zxid), Write: o.Write.Decode()}, error(nil)
	switch fate {
	case tiers.FateApplied:
		if r.Results, err = rc.rebuildResults(ctx, w, &o); errors.Is(err, errSettleInterrupted) {
			return false, err
		}
	case tiers.FateNever: // the previous member rejected it without a log entry
		err = &tiers.OpError{Op: "submit", Err: fmt.Errorf(
			"%w: the write was rejected, and its error was lost with the connection; retry",
			tiers.ErrUnavailable)}
	case tiers.FateFailed:
		i := min(int(o.Op), max(len(w.txn.Ops)-1, 0))
		err = o.Why.Decode()
		if len(w.txn.Ops) > 0 {
			op := &w.txn.Ops[i]
			err = &tiers.OpError{Op: op.Kind.String(), Path: op.Path, Err: err}
		}
		r.Results = tiers.FailedResults(len(w.txn.Ops), i, err)
	default:
		err = &tiers.UnknownOutcomeError{
			Cause: fmt.Errorf("%w; the write's outcome is %v", errConnLost, fate),
			Write: r.Write,
		}
		w.txn.Pipeline.Fail(sideband.ErrWriteGap)
	}
	c.sessions.markApplied(w, n)
	c.rpc.mu.Lock()
	withdrawn := c.rpc.calls[n] == nil
	delete(c.rpc.calls, n)
	c.rpc.mu.Unlock()
	if withdrawn {
		return true, nil
	}
	c.inbox.put(func() {
		c.watches.deferred.resolve(c, o.Zxid)
		c.sessions.complete(w, r, err)
	})
	return true, nil
}

// errSettleInterrupted means that the connection was lost while write outcomes were being looked
// up. The next recovery starts over.
var errSettleInterrupted = errors.New("the connection to the member was lost while looking up write outcomes")

// rebuildResults reconstructs the results of an applied transaction whose response was lost. It
// returns tiers.ErrUnknownOutcome if a sequential create is not the first create, because the
// cluster records only the first name, or if the version that a setData produced or the value that
// a get read cannot be determined.
func (rc *recovery) rebuildResults(
	ctx context.Context, w *write, o *protocol.Outcome,
) ([]tiers.Result, error) {
	c, l := rc.c, rc.link
	rs := make([]tiers.Result, len(w.txn.Ops))
	first := true // no create has been seen yet
	recorded := o.Version
	for i := range w.txn.Ops {
		op := &w.txn.Ops[i]
		path := op.Path
		if op.Kind == tiers.OpCreate {
			if first {
				path = o.Path
			} else if op.Mode.IsSequential() {
				return nil, &tiers.UnknownOutcomeError{
					Cause: errors.New("applied, but the names of its sequential znodes were not recorded"),
					Write: o.Write.Decode(),
				}
			}
			first = false
			rs[i].Path = path
		}
		if op.Kind == tiers.OpGet {
			var err error
			if rs[i], err = rc.rebuildGet(ctx, w, o, path); err != nil {
				return nil, err
			}
		}
		if op.Kind == tiers.OpDelete || op.Kind.IsReadOnly() {
			continue
		}

		// An outcome has no Stats, so derive them from a state that includes the write.
		var got protocol.Response
		q := &protocol.Query{Path: path, AtLeast: o.Zxid, Caller: w.record.Caller}
		if _, err := c.rpc.roundTrip(ctx, l, protocol.KindRead, q, &got); err != nil {
			return nil, fmt.Errorf("%w: %w", errSettleInterrupted, err)
		}
		rs[i].Stat = w.rebuildStat(i, tiers.Zxid(o.Zxid), got.View.Stat)
		if op.Kind != tiers.OpSetData {
			continue
		}

		created, known := w.autoCreated(i, o, &got.View.Stat)
		if created {
			rs[i].Path, rs[i].Stat.Version = path, 0
		} else if recorded != 0 && known {
			rs[i].Stat.Version, recorded = recorded, 0
		} else if !known || op.Version == tiers.AnyVersion && got.View.Stat.Mzxid != tiers.Zxid(o.Zxid) {
			return nil, &tiers.UnknownOutcomeError{
				Cause: fmt.Errorf("applied, but the resulting version of %s is unknown", path),
				Write: o.Write.Decode(),
			}
		}
	}
	return rs, nil
}

// autoCreated reports whether op i, a setData, has created its znode, given the outcome of w and
// the znode's current Stat. That can be unknown if the znode was deleted afterwards.
func (w *write) autoCreated(i int, o *protocol.Outcome, now *tiers.Stat) (created, known bool) {
	op, commit := &w.txn.Ops[i], tiers.Zxid(o.Zxid)
	deletes := func(x tiers.Op) bool { return x.Kind == tiers.OpDelete && x.Path == op.Path }
	provesExistence := func(x tiers.Op) bool {
		return (x.Kind == tiers.OpCreate || x.Kind == tiers.OpSetData) && tiers.AtOrBelow(x.Path, op.Path)
	}
	switch {
	case op.AutoCreate.Levels == 0 || o.Path == "":
		return false, true
	case slices.ContainsFunc(w.txn.Ops, deletes):
		return false, false
	case slices.ContainsFunc(w.txn.Ops[:i], provesExistence):
		return false, true
	case o.Path == op.Path || now.Czxid == commit:
		return true, true
	}
	return false, now.Czxid != 0 && now.Czxid < commit
}

// rebuildStat reconstructs the Stat that op i produced in commit z from the znode's current Stat,
// which is zero if the znode was deleted. The version of an unconditional setData is valid only if
// the znode has not been modified since z.
func (w *write) rebuildStat(i int, z tiers.Zxid, now tiers.Stat) tiers.Stat {
	op := &w.txn.Ops[i]
	s := now
	if op.Kind == tiers.OpCreate && now.Czxid != z || now.Czxid > z || now.Czxid == 0 {
		s = tiers.Stat{Czxid: z, Pzxid: z} // deleted, or deleted and recreated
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

// confirmResent handles the failure of a transaction that was resent after a failover, to a tier
// that cannot look up the first attempt's outcome. A create that finds a znode with the same owner
// and data has succeeded. If it is exclusive and not ephemeral, its outcome is unknown instead,
// because the znode may be a rival's. So is that of a delete that finds no znode, because the new
// member may not have received that znode yet.
func (c *Client) confirmResent(w *write, r tiers.Receipt, err error) {
	op := &w.txn.Ops[0]
	switch {
	case len(w.txn.Ops) == 1 && op.Kind == tiers.OpDelete && errors.Is(err, tiers.ErrNoNode):
		c.sessions.complete(w, tiers.Receipt{}, &tiers.UnknownOutcomeError{Cause: errConnLost})
		return
	case len(w.txn.Ops) != 1 || op.Kind != tiers.OpCreate || !errors.Is(err, tiers.ErrNodeExists):
		c.sessions.complete(w, r, err)
		return
	}
	read := new(pendingRead)
	c.sendQuery(protocol.KindRead, &tiers.Query{Path: op.Path, Want: tiers.WantData,
		Caller: w.txn.Caller}, 0,
		"", read)
	read.Then(func(now tiers.Receipt, failed error) {
		owner := tiers.SessionID(0)
		if op.Mode.IsEphemeral() {
			owner = w.txn.Session
		}
		matches := failed == nil && now.View.Stat.EphemeralOwner == owner &&
			bytes.Equal(now.View.Data, op.Data)
		switch {
		case matches && w.txn.Exclusive && owner == 0:
			r, err = tiers.Receipt{}, &tiers.UnknownOutcomeError{Cause: errConnLost}
		case matches:
			r.Results = []tiers.Result{{Path: op.Path, Stat: now.View.Stat}}
			err = nil
		}
		c.sessions.complete(w, r, err)
	})
}
