package lock

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// Reason identifies why a lock was lost.
type Reason uint8

const (
	// NotRenewed means that no quorum has acknowledged a session renewal for almost the session
	// timeout, so the cluster could expire the session at any moment.
	NotRenewed Reason = iota + 1
	// Expired means that the cluster expired the session. An expiry can also be reported as
	// Deleted, if the holder notices the deletion of its znode first.
	Expired
	// Closed means that the application closed its session or node.
	Closed
	// Moved means that another connection took over the session.
	Moved
	// Deleted means that the holder's znode was deleted, either manually or because its session
	// ended.
	Deleted
	// Disconnected means that the holder gave up the lock as soon as its session renewals were
	// late, as [YieldOnDisconnect] specifies.
	Disconnected
	// GraceOver means that the holder gave up the lock because its session renewals were late for
	// longer than the grace period of [YieldAfter].
	GraceOver
	// Unhealthy means that the holder gave up the lock because the health check set with [Healthy]
	// failed.
	Unhealthy
	// TermOver means that a lease was not renewed within its term.
	TermOver
)

func (r Reason) String() string {
	switch r {
	case NotRenewed:
		return "no quorum acknowledged a session renewal in time"
	case Expired:
		return "the session expired"
	case Closed:
		return "the application closed the session"
	case Moved:
		return "another connection took over the session"
	case Deleted:
		return "its znode was deleted, manually or because the session ended"
	case Disconnected:
		return "session renewals were late and the policy is YieldOnDisconnect"
	case GraceOver:
		return "session renewals were late for longer than the YieldAfter grace period"
	case Unhealthy:
		return "the holder's health check failed"
	case TermOver:
		return "the lease was not renewed within its term"
	}
	return "unknown reason"
}

// voluntary reports whether the holder's process gave up a lock that it could have kept, so that
// the next holder can wait for its work to stop.
func (r Reason) voluntary() bool {
	return r == Closed || r == Disconnected || r == GraceOver || r == Unhealthy
}

// ErrLost indicates that a lock was lost. Every [LostError] wraps it.
var ErrLost = errors.New("the lock was lost")

// LostError describes why a held lock was lost. It is available as the cause of [Held.Context], in
// State.Lost, and in the error from [Held.Release]. It wraps [ErrLost] and Cause.
type LostError struct {
	Path   string // path of the holder's znode
	Token  int64
	Reason Reason
	Cause  error // the error that ended the session or failed the last health check; may be nil
	// Timeline lists the events that led to the loss of the lock, oldest first. A long timeline
	// keeps only its first and last events.
	Timeline []Moment
}

// Moment is one event in the timeline of a [LostError].
type Moment struct {
	At   time.Time
	What string
}

func (e *LostError) Error() string {
	return fmt.Sprintf("%s: %v after %v: %s", e.Path, ErrLost, e.after(), e.describeReason())
}

// describeReason explains the loss. It appends the underlying error only for a failed health
// check, because a session's error would repeat the reason.
func (e *LostError) describeReason() string {
	if e.Cause == nil || e.Reason != Unhealthy {
		return e.Reason.String()
	}
	return e.Reason.String() + ": " + e.Cause.Error()
}

func (e *LostError) Unwrap() []error {
	if e.Cause == nil {
		return []error{ErrLost}
	}
	return []error{ErrLost, e.Cause}
}

// Story returns the error message followed by the events that led to the loss of the lock, one per
// line. Times are relative to the first event.
func (e *LostError) Story() string {
	var b strings.Builder
	b.WriteString(e.Error())
	for _, m := range e.Timeline {
		fmt.Fprintf(&b, "\n%12v  %s", rounded(m.At.Sub(e.Timeline[0].At)), m.What)
	}
	return b.String()
}

func (e *LostError) after() time.Duration {
	if len(e.Timeline) == 0 {
		return 0
	}
	return rounded(e.Timeline[len(e.Timeline)-1].At.Sub(e.Timeline[0].At))
}

func rounded(d time.Duration) time.Duration { return d.Round(time.Millisecond) }

// reasonOf maps the error that ended a session to a Reason.
func reasonOf(cause error) Reason {
	switch {
	case errors.Is(cause, session.ErrNotRenewed):
		return NotRenewed
	case errors.Is(cause, tiers.ErrSessionMoved):
		return Moved
	case errors.Is(cause, tiers.ErrClosed):
		return Closed
	}
	return Expired
}

// timeline is a bounded event log that keeps the first keptFirst and the last keptLast events.
type timeline []Moment

const (
	keptFirst = 4
	keptLast  = 28
)

func (t *timeline) add(at time.Time, format string, args ...any) {
	if len(*t) == keptFirst+keptLast {
		*t = slices.Delete(*t, keptFirst, keptFirst+1)
	}
	*t = append(*t, Moment{at, fmt.Sprintf(format, args...)})
}
