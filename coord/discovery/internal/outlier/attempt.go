package outlier

import (
	"context"
	"errors"
	"net"
	"time"
)

// minTimeout is the shortest wait that counts against a host. A request that arrives with its
// deadline nearly spent is no evidence of a fault.
const minTimeout = 50 * time.Millisecond

// outcome is what one request reveals about the health of its host.
type outcome uint8

const (
	inconclusive outcome = iota // for example, the caller canceled the request
	responded
	respondedEarlier
	refused // connecting failed, other than by a timeout
	connectTimedOut
	timedOut
)

// Attempt is one request to one instance. The caller must record exactly one outcome.
type Attempt struct {
	tracker *Tracker
	host    *host
	number  uint64 // see Tracker.begun
	start   time.Time
	endless bool      // see Pick
	trial   time.Time // for a trial request, the value that it gave host.until
}

// Responded records that the instance has just responded, with any status.
func (a *Attempt) Responded() { a.tracker.finish(a, responded) }

// RespondedEarlier records that the instance responded at an unknown time since the request began,
// as with a stream that its caller has ended. The instance may have fallen silent since then.
func (a *Attempt) RespondedEarlier() { a.tracker.finish(a, respondedEarlier) }

// Unanswered records that the request ended without a response. ctx is the request's context, and
// err is nil if the request was never sent.
func (a *Attempt) Unanswered(ctx context.Context, err error) {
	a.tracker.finish(a, classify(ctx, a.start, err, false))
}

// FailedToConnect is like Unanswered, for a request that ended for lack of a connection.
func (a *Attempt) FailedToConnect(ctx context.Context, err error) {
	a.tracker.finish(a, classify(ctx, a.start, err, true))
}

// HostHasWorked reports whether the host has responded to a request, and has not failed since.
func (a *Attempt) HostHasWorked() bool {
	a.tracker.mu.Lock()
	defer a.tracker.mu.Unlock()
	return a.host.responded > 0 && !a.host.failing
}

// classify decides what an unanswered request reveals about the health of its host.
func classify(ctx context.Context, start time.Time, err error, connecting bool) outcome {
	netErr, ok := errors.AsType[net.Error](err)
	timeout := ok && netErr.Timeout()
	switch {
	case DeadlinePassed(ctx):
		timeout = true
	case ctx.Err() != nil:
		return inconclusive
	}
	switch {
	case timeout && time.Since(start) >= minTimeout:
		if connecting {
			return connectTimedOut
		}
		return timedOut
	case connecting && !DeadlinePassed(ctx):
		return refused
	}
	return inconclusive
}

// DeadlinePassed reports whether the deadline of ctx has passed. It reads the clock instead of
// ctx.Err, because http.Client.Timeout or a gRPC server can abort a request just before the context
// expires.
func DeadlinePassed(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ok && !time.Now().Before(deadline)
}
