package lock

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/cleanup"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// claim manages the ephemeral znodes that represent one session's request for a lock or a similar
// recipe. The znodes share a parent and are created in one transaction. A claim has one znode,
// except for a semaphore, which has one per permit. Callers use the method enter, then hold if the
// lock is granted, and finally release or leave.
type claim struct {
	session *session.Session
	tier    tiers.Tier
	dir     string
	prefix  string // unique znode name prefix, used to find the znodes after a lost response
	ops     []tiers.Op
	policy  policy
	keepDir bool // see queue.keepDir

	// ctx is canceled when the lock is lost or released: the session ends, one of its znodes is
	// deleted, or the holder gives it up. It is canceled with mu held.
	ctx context.Context
	end context.CancelCauseFunc

	create  *tiers.Pending // most recent create request; owned by enter, then by remove
	names   []string       // znode names, nil until known; owned by enter, then by remove
	created tiers.Zxid     // zxid of the transaction that created the znodes; set by enter
	listed  tiers.Zxid     // zxid of the latest known state of the queue; set by contender
	results []tiers.Result // results of ops, or nil if the response was lost; set by enter

	attempts retry.Attempts // the failures on the way to the grant; owned by the caller of enter

	unobserve func() // unregisters the session observer; set by newClaim

	// guards the fields below; never held while reading the session's state or calling the tier
	mu       sync.Mutex
	held     bool // the claim was granted; the fields below are meaningful only if so
	phase    Phase
	since    time.Time        // start of the current phase
	standing session.Standing // most recently reported session state
	// resumed is closed when session renewals succeed again after being late. It is nil unless the
	// lock is InJeopardy.
	resumed  chan struct{}
	yieldsAt time.Time // deadline of the yield policy; zero if none is running
	lost     *LostError
	timeline timeline
	// changed is closed when the lock's Phase next changes. It is nil once the lock is lost or
	// released.
	changed chan struct{}

	// termEnds is the end of the lease term, or nil if the claim is not a lease. It is set with mu
	// held.
	termEnds atomic.Pointer[time.Time]

	// working is canceled, by stopped, once the holder's work has stopped or is no longer awaited.
	// A voluntary handover waits for that; see yieldLocked.
	working context.Context
	stopped context.CancelFunc

	writing serial // orders the holder's own writes, such as the renewals of a lease

	removalMu sync.Mutex
	removal   *cleanup.Task // the deletion of the znodes, or nil; guarded by removalMu
}

// newClaim prepares a request for a lock without writing anything. The given operations must create
// znodes whose names begin with the given prefix.
func newClaim(s *session.Session, dir, prefix string, p policy, ops ...tiers.Op) *claim {
	c := &claim{session: s, tier: steps.Consistent(s.Tier()), dir: dir, prefix: prefix, ops: ops,
		policy: p, writing: serial{turn: make(chan struct{}, 1)},
		attempts: retry.Attempts{Withdraws: true}}
	// c.observe cancels this context when the session ends.
	c.ctx, c.end = context.WithCancelCause(context.Background())
	c.working, c.stopped = context.WithCancel(context.Background())
	c.unobserve = s.Observe(c.observe)
	return c
}

// ephemeral returns the operation that creates one ephemeral znode of a lock request. The
// znode does not prevent the later deletion of an implicit parent, because enter recreates that.
func ephemeral(dir, name string, data []byte, mode tiers.CreateMode) tiers.Op {
	op := steps.Create(dir+"/"+name, data, mode)
	op = steps.WithParents(op, tiers.InheritShared)
	op.Version, op.AutoCreate.Implicit = tiers.Implicit, true
	return op
}

// Notify implements tiers.Watcher. It marks the lock as lost when one of the holder's own znodes is
// deleted.
func (c *claim) Notify(ev tiers.Event) {
	if ev.Type != tiers.NodeDeleted {
		c.session.Go(c.watch) // a spurious event has consumed the watch
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.names) > 1 {
		c.yieldLocked(Deleted, nil) // also delete the remaining permits
	} else {
		c.loseLocked(Deleted, nil)
	}
}

// path returns the full path of the lock request's first znode.
func (c *claim) path() string {
	if len(c.names) == 0 {
		return c.dir + "/" + c.prefix
	}
	return c.dir + "/" + c.names[0]
}

// enter creates the znodes of the lock request and starts watching each of them.
func (c *claim) enter(ctx context.Context) error {
	for left := tiers.MaxThrottleDelay; ; {
		if ctx.Err() != nil {
			return c.canceledError(ctx, nil)
		}
		// The create uses the session's context rather than ctx, so that remove can still learn its
		// outcome after ctx is canceled.
		c.create = c.tier.Submit(c.session.Context(), tiers.Txn{Session: c.session.ID(), Ops: c.ops,
			Waits: left > 0, Waited: left <= 0})
		receipt, err := c.create.Wait(ctx)
		if err != nil {
			if err = tiers.AskAgain(ctx, err, &left); err == nil {
				continue // the request was throttled by a rate limit
			}
			if _, limited := errors.AsType[*tiers.LimitedError](err); limited {
				return c.attempts.Explain(ctx, err)
			}
		}
		if ctx.Err() != nil && errors.Is(err, tiers.ErrUnavailable) &&
			!errors.Is(err, tiers.ErrUnknownOutcome) {
			return c.attempts.Explain(ctx, ctxerr.Add(ctx, err)) // err explains the outage
		}
		switch last := len(c.ops) - 1; {
		case err == nil:
			c.recordCreated(receipt)
		case errors.Is(err, tiers.ErrUnknownOutcome):
			// Determine the outcome before retrying. A second create could otherwise leave a
			// duplicate znode.
			unknown := err
			if err = c.resolveCreate(ctx, unknown); err == nil {
				c.attempts.Record(ctx, retry.NoEffect(ctx, unknown))
			}
		case errors.Is(err, tiers.ErrNoNode) && c.ops[0].Kind == tiers.OpDelete &&
			(len(receipt.Results) == 0 || !errors.Is(receipt.Results[0].Err, tiers.ErrRolledBack)):
			return fmt.Errorf("%s: %w", c.ops[0].Path, ErrLost) // see Semaphore.permits
		case errors.Is(err, tiers.ErrNoNode):
			err = c.makeDir(ctx)
		case c.ops[last].Kind == tiers.OpGet && !retry.Transient(err):
			// An agent does not know whether its cluster supports the read; see queue.peek.
			c.ops, err = c.ops[:last], nil
		}
		switch {
		case ctx.Err() != nil && err != nil:
			return c.canceledError(ctx, err)
		case c.names != nil:
			c.attempts.Reset()
			c.session.Go(c.watch)
			return nil
		case err != nil && !retry.Transient(err):
			return err
		case err != nil:
			if err := c.waitToRetry(ctx, err); err != nil {
				return err
			}
		}
	}
}

// makeDir creates the parent of the lock request's znodes and its missing ancestors, if the tier
// has not done so; see tiers.AutoCreate.
func (c *claim) makeDir(ctx context.Context) error {
	if c.keepDir {
		return steps.MakeAll(ctx, c.tier, c.dir)
	}
	return steps.MakeImplicit(ctx, c.tier, c.dir)
}

// watch detects the deletion of the znodes of the lock request. It runs in the background, so that
// an acquisition does not wait for it, and retries until the request ends.
func (c *claim) watch(context.Context) {
	for _, name := range c.names {
		var backoff retry.Backoff
		for c.ctx.Err() == nil {
			err := c.watchDeletion(c.ctx, name, c)
			if errors.Is(err, tiers.ErrNoNode) {
				c.Notify(tiers.Event{Type: tiers.NodeDeleted})
			} else if err == nil {
				break
			}
			_ = backoff.Wait(c.ctx) // the loop checks the context
		}
	}
	if c.ctx.Err() != nil { // a release may have preceded the last watch
		c.tier.Unwatch(c, "", tiers.ScopeAny)
	}
}

// watchDeletion notifies w when the named child of c.dir is deleted, or fails with ErrNoNode if it
// already has been. It sets a child watch, which a change of the data, such as the renewal of a
// lease, does not consume. It needs no quorum.
func (c *claim) watchDeletion(ctx context.Context, name string, w tiers.Watcher) error {
	_, err := c.tier.Read(ctx, tiers.Query{
		Path: c.dir + "/" + name, Want: tiers.WantChildren, AtLeast: c.created, Prefix: true,
		Watch: &tiers.WatchSpec{Watcher: w, Scope: tiers.ScopeChildren},
	})
	return err
}

// recordCreated stores the znode names and the zxid from a successful create.
func (c *claim) recordCreated(r tiers.Receipt) {
	c.results = r.Results
	for i, one := range r.Results {
		if op := &c.ops[i]; op.Kind == tiers.OpCreate && op.Mode.IsEphemeral() {
			c.names = append(c.names, one.Path[len(c.dir)+1:])
			c.created = one.Stat.Czxid
		}
	}
}

// resolveCreate determines the outcome of a create whose response was lost, retrying until ctx is
// done. On success, c.names is set if the znodes were created; if it is nil, they never will be.
func (c *claim) resolveCreate(ctx context.Context, unknown error) error {
	if err := steps.Settle(ctx, c.tier, c.session.ID(), c.dir, unknown); err != nil {
		return err
	}
	var attempts retry.Attempts
	attempts.Record(ctx, unknown)
	return attempts.Do(ctx, retry.Transient, func() error { return c.findZnodes(ctx) })
}

// findZnodes sets c.names to the lock request's znodes that exist.
func (c *claim) findZnodes(ctx context.Context) error {
	view, err := c.tier.Read(ctx, tiers.Query{Path: c.dir, Want: tiers.WantChildren, Fresh: true})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return err
	}
	var names []string
	for _, child := range view.Children {
		if !strings.HasPrefix(child, c.prefix) {
			continue
		}
		view, err := c.tier.Read(ctx, tiers.Query{Path: c.dir + "/" + child,
			Want: tiers.WantStat, Fresh: true})
		if err == nil {
			names = append(names, child)
			c.created = view.Stat.Czxid
		} else if !errors.Is(err, tiers.ErrNoNode) {
			return err
		}
	}
	c.names = names
	return nil
}

// waitToRetry waits before the next attempt after err. It returns an error if ctx is done or the
// lock request has ended, in which case the caller must not retry.
func (c *claim) waitToRetry(ctx context.Context, err error) error {
	if c.attempts.Wait(ctx, err) != nil {
		return c.canceledError(ctx, nil)
	}
	return context.Cause(c.ctx)
}

// canceledError returns the error of a request whose context is done. err is the result of the
// attempt that was in progress, or nil.
func (c *claim) canceledError(ctx context.Context, err error) error {
	if retry.Recoverable(err) {
		c.attempts.Record(ctx, err)
	}
	return c.attempts.Explain(ctx, &tiers.OpError{Op: "wait for", Path: c.dir, Err: ctxerr.Of(ctx)})
}
