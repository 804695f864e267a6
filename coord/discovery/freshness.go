package discovery

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers"
)

const (
	// pollInterval is roughly how often a watcher checks that it is still in contact with the
	// cluster and would receive changes.
	pollInterval           = 5 * time.Second
	failClosedPollInterval = time.Second
	// pollTimeout limits a watcher's periodic check that it is up to date. It is longer than a
	// leader election.
	pollTimeout = 3 * time.Second
	// rereadInterval is the minimum interval at which the watchers of a Directory reread all
	// instances. They serve other clients, and an ACL change triggers no event.
	rereadInterval = 23 * time.Second
	// maxAge is how stale a watcher's data may be before the watcher considers itself partitioned.
	// It is much longer than the intervals at which members and agents normally synchronize.
	maxAge = 30 * time.Second
	// failClosedMaxAge is how long a service with the fail-closed policy keeps its instances
	// without contact to a quorum. After that, callers get none.
	failClosedMaxAge = 5 * time.Second
)

var errNoQuorum = fmt.Errorf("%w: the member cannot reach a quorum", tiers.ErrUnavailable)

// staleError indicates that reads succeed, but may lack changes made elsewhere.
type staleError struct{ error }

func (e staleError) Unwrap() error { return e.error }

func jitter(d time.Duration) time.Duration { return align.Batch(d*3/4, d/2) }

func (w *Watcher) nextPoll() time.Duration {
	if w.builder.settings.failClosed {
		return jitter(failClosedPollInterval)
	}
	return jitter(pollInterval)
}

// poll runs periodically. It checks that the watcher would still receive changes, rereads the
// service's settings and applies time limits. It reports whether the result of Instances has
// changed.
func (w *Watcher) poll(ctx context.Context) (changed bool) {
	if w.tier.Contract(w.dir).Generation != w.generation {
		w.events.wake.Set() // a service that was already empty gets no event
	}
	began := time.Now()
	w.builder.begin()
	settings, _ := w.readSettings(ctx) // after an error, these are the previous settings
	changed = w.applySettings(settings)
	err := w.probe(ctx)
	if ctx.Err() != nil {
		return false
	}
	w.partitioned = err
	if err == nil {
		w.noteAsOf(began)
		if !w.lastReread.IsZero() && began.Sub(w.lastReread) >= rereadInterval {
			w.lastReread = began
			w.events.Notify(tiers.Event{Path: w.dir})
		}
	}
	changed = w.commit(changed)
	// Staleness is not an error on a gossip-replicated path, because changes on this side of a
	// partition still arrive.
	if errors.As(err, new(staleError)) && w.tier.Contract(w.dir).MinorityWritable &&
		!w.builder.closed {
		err = nil
	}
	w.setErr(errors.Join(err, w.cache.save(w.dir, w.builder, time.Now(), false)))
	return changed
}

// probe returns the reason why the watcher may be missing changes, or nil.
func (w *Watcher) probe(ctx context.Context) error {
	if err := w.staleness(0); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	v, err := w.tier.Read(ctx, tiers.Query{Path: w.dir, Want: tiers.WantStat})
	switch {
	case errors.Is(err, tiers.ErrNoAuth):
		w.denied.Store(true)
	case err == nil, errors.Is(err, tiers.ErrNoNode):
		if w.denied.Swap(false) {
			w.events.Notify(tiers.Event{Path: w.dir}) // events may have been withheld
		}
		return w.staleness(v.Staleness)
	case errors.Is(err, context.DeadlineExceeded):
		err = fmt.Errorf("%w: no response from the cluster within %v: %w", tiers.ErrUnavailable,
			pollTimeout, err)
	}
	return err
}

// staleness returns a staleError if data of the given age is too old to count as current, and
// otherwise nil.
func (w *Watcher) staleness(age time.Duration) error {
	if tiers.Alone(steps.NodeOf(w.node)) {
		return staleError{errNoQuorum}
	}
	// Limit how long a fail-closed service is used without contact with a quorum. The service's
	// settings are replicated by Raft, so their staleness measures the time since that contact.
	if w.builder.settings.failClosed && time.Since(w.settings.asOf) > failClosedMaxAge {
		return staleError{fmt.Errorf("%w: no contact with a quorum for more than %v",
			tiers.ErrStale, failClosedMaxAge)}
	}
	if age < maxAge {
		return nil
	}
	return staleError{fmt.Errorf("%w: the service was last confirmed at %s", tiers.ErrStale,
		time.Now().Add(-age).UTC().Format(time.RFC3339))}
}
