package retry

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
)

// Monitor passes the last failure of a background loop to the calls that wait for that loop. The
// zero value is ready to use. Its methods are safe for concurrent use.
type Monitor struct {
	mu        sync.Mutex
	last      error // guarded by mu
	undecided bool  // a failure since the last success has an unknown outcome; guarded by mu
}

type monitorKey struct{}

// Attach returns a context under which every [Attempts] reports its failures to m.
func (m *Monitor) Attach(ctx context.Context) context.Context {
	return context.WithValue(ctx, monitorKey{}, m)
}

// Record sets the last failure. A nil error means that the loop has succeeded since.
func (m *Monitor) Record(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last = err
	m.undecided = err != nil && (m.undecided || errors.Is(err, tiers.ErrUnknownOutcome))
}

// Err returns the error of a waiting call whose context is done. It names the last failure, but
// does not match it, because the loop may still succeed.
func (m *Monitor) Err(ctx context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.last == nil {
		return ctxerr.Of(ctx)
	}
	return fmt.Errorf("%w%s%s", ctxerr.Of(ctx), lastFailure, m.last.Error())
}

// Unfinished is like [Monitor.Err] for a call whose write the loop continues to retry. The error
// matches ErrUnknownOutcome. It also matches the last failure, unless an attempt may already have
// been applied.
func (m *Monitor) Unfinished(ctx context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	err := &tiers.UnknownOutcomeError{Cause: ctxerr.Of(ctx)}
	if m.last == nil {
		return err
	}
	e := &AbandonedError{text: err.Error() + lastFailure + m.last.Error(), last: m.last,
		undecided: true, matches: []error{err}}
	if !m.undecided {
		e.matches = append(e.matches, m.last)
	}
	return e
}
