package tiers

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/internal/ctxerr"
)

// Tier is a tree of znodes with the consistency guarantees described by its [Contract]. Its methods
// are safe for concurrent use.
//
// Methods return this package's errors, usually wrapped in an [OpError] that adds the operation and
// the path. Test for them with [errors.Is].
//
// The root package states the contract for contexts. The Tier of a node or an agent enforces it, so
// a custom tier need not check whether a context is already done.
type Tier interface {
	// Read executes q with the guarantees of the contract for q.Path. It may block while it waits
	// for a quorum or for q.AtLeast to be applied. It can fail with ErrNoNode, ErrNoAuth,
	// ErrUnavailable, a *StaleError, ErrClosed or the context's error.
	Read(ctx context.Context, q Query) (View, error)

	// Submit queues txn and returns without blocking. The transactions of a session are applied in
	// the order in which they were submitted. A transaction that cannot succeed may be rejected
	// immediately, before earlier ones complete.
	//
	// A failed transaction changes nothing. Its Pending completes with the *OpError of the
	// operation that failed, and Receipt.Results has an entry for every operation.
	//
	// If ctx is done before the result arrives, the Pending completes either with
	// ErrUnknownOutcome, in which case txn may still be applied in its original order, or with a
	// *[LimitedError], in which case it never will be.
	Submit(ctx context.Context, txn Txn) *Pending

	// Follow starts a read that is ordered with a session's writes, and returns without blocking.
	// The result is in Receipt.View.
	//
	// The read executes after the request represented by after has been applied, and before any
	// transaction that this member later submits to this tier. The one exception is backpressure:
	// while the preceding transaction is throttled, later transactions of other sessions may
	// overtake both. If after is nil or already complete, and q.Session is set, the read is ordered
	// after all in-flight transactions of that session in this tier.
	Follow(ctx context.Context, q Query, after *Pending) *Pending

	// Touch records a heartbeat for the session. It performs no I/O, because heartbeats are sent in
	// batches.
	Touch(id SessionID)

	// AddWatch sets a watch that reports subsequent changes to path. The znode does not have to
	// exist, but Strata's tiers refuse a recursive watch on a missing path deeper than [MaxDepth]
	// with ErrBadArguments.
	AddWatch(path string, scope Scope, w Watcher) error

	// HasWatch reports whether w has a watch with the given scope on exactly this path. It is used
	// only to serve ZooKeeper clients.
	HasWatch(w Watcher, path string, scope Scope) bool

	// Unwatch removes the watches that w has with the given scope on exactly this path, and reports
	// whether there were any. An empty path with ScopeAny removes all watches of w.
	Unwatch(w Watcher, path string, scope Scope) bool

	// Contract returns the guarantees and the supported operations for path. It takes no locks, so
	// it may be called from any context, including Watcher.Notify.
	Contract(path string) Contract
}

// Sync blocks until subsequent reads of path through t are guaranteed to observe every write that
// was acknowledged before the call. It corresponds to ZooKeeper's sync operation.
func Sync(ctx context.Context, t Tier, path string) error {
	_, err := t.Read(ctx, Query{Path: path, Want: WantNothing, Fresh: true})
	return err
}

// Do submits txn and waits for its result. It retries a throttled transaction for up to
// [MaxThrottleDelay]. If ctx is done while the transaction is still throttled, Do returns a
// *[LimitedError] and the transaction is never applied. If ctx is already done, Do submits nothing
// and returns [ErrUnavailable].
func Do(ctx context.Context, t Tier, txn Txn) (Receipt, error) {
	if err := ctxerr.Of(ctx); err != nil {
		e := &OpError{Op: "txn", Err: fmt.Errorf("%w: the write was not sent: %w", ErrUnavailable, err)}
		if len(txn.Ops) > 0 {
			e.Op, e.Path = txn.Ops[0].Kind.String(), txn.Ops[0].Path
		}
		return Receipt{Results: FailedResults(len(txn.Ops), 0, e)}, e
	}
	// Submit gets a context without cancellation because Wait already observes ctx. Registering for
	// cancellation twice would cost more than the rest of this function.
	for left := MaxThrottleDelay; ; {
		txn.Waits, txn.Waited = left > 0, left <= 0
		p := t.Submit(context.WithoutCancel(ctx), txn)
		r, err := p.Wait(ctx)
		if err != nil && ctx.Err() != nil && p.withdraw(ctxerr.Of(ctx)) {
			r, err, _ = p.Result()
		}
		if err == nil {
			return r, nil
		}
		if err = AskAgain(ctx, err, &left); err != nil {
			return r, err
		}
	}
}

// FollowAnswered implements [Tier.Follow] for a tier whose Submit completes synchronously. It
// executes the query q as soon as the request passed as after has completed.
func FollowAnswered(ctx context.Context, t Tier, q Query, after *Pending) *Pending {
	read := func() (Receipt, error) {
		v, err := t.Read(ctx, q)
		return Receipt{Zxid: v.Zxid, View: v}, err
	}
	if after == nil || after.Answered() {
		return Completed(read())
	}
	p := new(Pending)
	after.Then(func(Receipt, error) { p.Complete(read()) })
	return p
}
