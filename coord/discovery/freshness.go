package discovery

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/strata-coord/strata/tiers"
)

const (
	// pollInterval is about how often a watcher verifies that it would receive changes.
	pollInterval           = 5 * time.Second
	failClosedPollInterval = time.Second
	// pollTimeout limits that verification. It is longer than an election.
	pollTimeout = 3 * time.Second
	// maxAge is the staleness at which a service counts as partitioned. Members exchange digests
	// more often, and agents receive a feed update twice a second.
	maxAge = 30 * time.Second
	// failClosedMaxAge is how long a fail-closed service is served without contact to a quorum.
	failClosedMaxAge = 5 * time.Second
)

var errNoQuorum = fmt.Errorf("%w: the member cannot reach a quorum", tiers.ErrUnavailable)

// staleError indicates that reads succeed, but may lack changes made elsewhere.
type staleError struct{ error }

func (e staleError) Unwrap() error { return e.error }

func jitter(d time.Duration) time.Duration { return d*3/4 + rand.N(d/2) }

func (w *Watcher) nextPoll() time.Duration {
	if w.builder.settings.failClosed {
		return jitter(failClosedPollInterval)
	}
	return jitter(pollInterval)
}

// poll verifies that the watcher would receive changes, and applies the rules that depend on time.
// It reports whether Instances has changed.
func (w *Watcher) poll(ctx context.Context) (changed bool) {
	if w.tier.Contract(w.dir).Generation != w.generation {
		w.events.wake.Set() // a service that was already empty gets no event
	}
	began := time.Now()
	w.builder.begin()
	changed = w.loadSettings(ctx)
	err := w.probe(ctx)
	if ctx.Err() != nil {
		return false
	}
	if w.partitioned = err; err == nil {
		w.noteAsOf(began)
	}
	changed = w.commit(changed)
	// On a route that works without a quorum, local changes still arrive.
	if errors.As(err, new(staleError)) && w.tier.Contract(w.dir).MinorityWritable &&
		!w.builder.closed {
		err = nil
	}
	w.setErr(errors.Join(err, w.cache.save(w.dir, w.Set(), time.Now(), false)))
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

// staleness returns a staleError if a read of that age may lack changes, and otherwise nil.
func (w *Watcher) staleness(age time.Duration) error {
	if tiers.Alone(w.node) {
		return staleError{errNoQuorum}
	}
	// The settings are replicated by Raft, so their age is the time since contact with a quorum.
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
