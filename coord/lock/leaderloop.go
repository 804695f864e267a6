package lock

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/lease/leasectx"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// resignTimeout is how long Run waits to resign when it is canceled or its function panics. After
// that, the resignation continues in the background.
const resignTimeout = time.Second

// stableTerm is the length of a leadership after which Run resets its backoff. A function that
// keeps failing immediately must not cause a stream of elections.
const stableTerm = time.Second

// Run campaigns with the given data, calls lead while the caller is the leader, and campaigns again
// whenever the leadership is lost, with a new session if necessary. With the [Healthy] option, it
// waits for the check to pass before each campaign.
//
// lead runs on the caller's goroutine. Its context is canceled when the leadership is lost or ctx
// is done, and it must then return. Run resigns only after lead has returned, and then proceeds as
// follows:
//
//   - If ctx is done, Run returns an error that wraps the cause of ctx and any error of lead.
//   - If the leadership was lost, Run discards the result of lead and campaigns again.
//   - If lead returns a transient error of Strata, Run campaigns again. These are ErrUnavailable,
//     ErrUnknownOutcome, ErrStale, a lost session, a request that exceeded its deadline, and the
//     loss of another lock in an outage.
//   - Otherwise the work has finished or failed, and Run returns the result of lead. It does the
//     same if lead itself has resigned.
//
// If lead panics, Run resigns and the panic continues. Run also returns if a campaign fails
// permanently, for example with strata.ErrClosed after the node was closed, or with
// strata.ErrNoAuth.
func (e *Election) Run(
	ctx context.Context, data []byte, lead func(ctx context.Context, l *Leadership) error,
) error {
	if lead == nil {
		return fmt.Errorf("run election %s: %w: the function is nil", e.queue.path,
			tiers.ErrBadArguments)
	}
	var backoff retry.Backoff
	for {
		if err := e.awaitHealthy(ctx); err != nil {
			return fmt.Errorf("run election %s: %w", e.queue.path, err)
		}
		l, err := e.Campaign(ctx, data)
		if err == nil {
			elected := time.Now()
			var again bool
			if again, err = l.serve(ctx, lead); !again && ctx.Err() == nil {
				return err
			}
			if time.Since(elected) >= stableTerm {
				backoff.Reset()
			}
		} else if !retry.Recoverable(err) {
			return fmt.Errorf("run election %s: %w", e.queue.path, ctxerr.Add(ctx, err))
		}
		if ctx.Err() != nil || backoff.Wait(ctx) != nil {
			if err == nil {
				err = ctxerr.Of(ctx)
			}
			return fmt.Errorf("run election %s: %w", e.queue.path, ctxerr.Add(ctx, err))
		}
	}
}

// awaitHealthy blocks until the health check, if any, passes in time.
func (e *Election) awaitHealthy(ctx context.Context) error {
	p := &e.queue.policy
	for p.check != nil {
		round, cancel := context.WithTimeout(ctx, p.every)
		passed := p.check(round) == nil && round.Err() == nil
		if !passed {
			<-round.Done()
		}
		cancel()
		if passed || ctx.Err() != nil {
			break
		}
	}
	return ctxerr.Of(ctx)
}

// serve calls lead and then resigns. It returns the result of lead, and whether to campaign again.
func (l *Leadership) serve(
	ctx context.Context, lead func(context.Context, *Leadership) error,
) (again bool, err error) {
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), resignTimeout)
		defer cancel()
		_ = l.Resign(ctx) // on failure, the znode is deleted in the background or with the session
	}()
	term, stop := leasectx.Join(ctx, l.Context())
	defer stop()
	err = lead(term, l)
	stop()
	switch phase := l.State().Phase; {
	case phase == Lost, phase != Released && isTransient(err):
		return true, err
	case err == nil, ctx.Err() != nil:
		return false, err
	}
	// lead may have failed because of a loss that has not been reported yet, such as during a
	// partition. The resignation settles that: it succeeds only if the leadership is still valid.
	resignErr := l.Resign(ctx)
	return errors.Is(resignErr, ErrLost) ||
		resignErr != nil && (l.claim.session.Context().Err() != nil ||
			retry.SessionLost(resignErr)), err
}

// isTransient reports whether err comes from a Strata call that an outage can cause to fail.
func isTransient(err error) bool {
	if lost, ok := errors.AsType[*LostError](err); ok &&
		(lost.Reason == Disconnected || lost.Reason == GraceOver) {
		return true
	}
	request, ok := errors.AsType[*tiers.OpError](err)
	return retry.Recoverable(err) || ok && errors.Is(request, context.DeadlineExceeded)
}
