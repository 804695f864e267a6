package config

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

// valueWatcher is the tiers.Watcher that wakes a Value when its znode changes.
type valueWatcher struct {
	dirty atomic.Bool // an event has arrived since the znode was last read
	wake  notify.Signal
}

func (e *valueWatcher) Notify(tiers.Event) {
	e.dirty.Store(true)
	e.wake.Set()
}

// directReadInterval is how often each value reads its own znode, even without a watch event.
const directReadInterval = 30 * time.Second

// refresh confirms that the value is current, and reloads it if not. A check that finds no change
// also serves the node's other values; see checks.
func (v *Value[T]) refresh(running context.Context) error {
	ctx, cancel := context.WithTimeout(running, v.timeUntilStale(readTimeout))
	defer cancel()
	c := v.tier.Contract(v.path)
	switch {
	case v.readsAlone(&c):
		return v.read(ctx)
	case !mayBeCached(&c):
		return v.checkAll(ctx, &c)
	}
	if err := v.read(ctx); err != nil {
		return err
	}

	// A read that misses the cache waits for a member, which must not delay this value's events.
	now := time.Now()
	if others := v.checks.beginPass(v, &c, now); len(others) > 0 {
		v.passes.Go(func() {
			ctx, cancel := context.WithTimeout(running, v.pollInterval()/2)
			defer cancel()
			for _, other := range others {
				other.confirm(ctx, &c, now)
			}
		})
	}
	return nil
}

// readsAlone reports whether the value must read its own znode, and makes no pass over the others.
func (v *Value[T]) readsAlone(c *tiers.Contract) bool {
	// Only a read loads or drops a staged value.
	if v.staging.shown != nil || v.staging.canary.state() == canaryDenied {
		return true
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	now := time.Now()
	return !v.sharesChecks(c) || v.known.age(now) >= v.staleAfter() ||
		now.Sub(v.lastDirectRead) >= directReadInterval
}

// checkAll confirms, with one read, all values of the node that have the contract c.
func (v *Value[T]) checkAll(ctx context.Context, c *tiers.Contract) error {
	// Another value's read probably confirms this one, but it may be blocked on a different tier.
	select {
	case v.checks.polling <- struct{}{}:
		defer func() { <-v.checks.polling }()
	case <-v.watcher.wake:
		return v.read(ctx)
	case <-time.After(v.pollInterval() / 4):
	case <-ctx.Done():
	}
	now := time.Now()
	v.mu.Lock()
	recent := v.known.age(now) < v.pollInterval()*3/4
	v.mu.Unlock()
	if recent {
		return nil
	}

	view, err := v.tier.Read(ctx, tiers.Query{Path: v.path, Want: tiers.WantNothing})
	if err != nil {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.known.failed = err
		return err
	}
	asOf := now.Add(-view.Staleness)
	v.confirm(ctx, c, asOf)
	for _, other := range v.checks.beginPass(v, c, asOf) {
		other.confirm(ctx, c, asOf)
	}
	return nil
}

// sharesChecks reports whether another value's check can confirm this one. A value that uses
// WithIdentity always reads its own znode, because members may withhold events about protected
// znodes from agents. The caller must hold v.mu.
func (v *Value[T]) sharesChecks(c *tiers.Contract) bool {
	return c.ReplicatedZxids && len(v.identities) == 0 && v.isUnchanged(c)
}

// isUnchanged reports whether the value's last read succeeded and no watch event has arrived since.
// It is false if that read was served by a different znode tree than the one that c describes, for
// example because the path has moved to another tier. The caller must hold v.mu.
func (v *Value[T]) isUnchanged(c *tiers.Contract) bool {
	k := &v.known
	return !v.watcher.dirty.Load() && !k.due && k.failed == nil && !k.stage.unknown &&
		k.tree == treeOf(*c)
}

// confirm is this value's part of a pass, which another value's goroutine runs. That value was
// current at the time asOf, on a route with the contract c. confirm does nothing if this value has
// a pending change or another contract.
func (v *Value[T]) confirm(ctx context.Context, c *tiers.Contract, asOf time.Time) {
	if v.tier.Contract(v.path) != *c {
		return
	}
	if mayBeCached(c) {
		v.confirmByStat(ctx, c)
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.sharesChecks(c) {
		v.known.confirm(asOf)
		v.renew()
		v.postponeCheck(time.Now())
	}
}

// confirmByStat confirms the value if its znode's Stat is unchanged. It leaves any other result,
// including an error, to the value's own next check.
func (v *Value[T]) confirmByStat(ctx context.Context, c *tiers.Contract) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if ctx.Err() != nil || !v.sharesChecks(c) {
		return
	}
	k, begun := &v.known, time.Now()
	if begun.Sub(v.lastDirectRead) >= v.pollInterval()/2 {
		at, missing := k.at, k.isMissing()
		v.mu.Unlock()
		// The state of the staging tier belongs to the value's own goroutine.
		view, err := v.staging.Tier.Read(ctx, tiers.Query{Path: v.path, Want: tiers.WantStat})
		v.mu.Lock()

		same := err == nil && view.Stat.Mzxid == at
		if missing {
			same = errors.Is(err, tiers.ErrNoNode)
		}
		if !same || k.at != at || k.isMissing() != missing || !v.sharesChecks(c) {
			return
		}
		v.lastDirectRead = begun
		k.confirm(begun.Add(-view.Staleness))
		v.renew()
	}
	v.postponeCheck(v.lastDirectRead)
}

// postponeCheck keeps an idle value asleep until the pass after the one at the time checked is
// overdue. It wakes a value that has something to signal, such as a recovery. The caller must hold
// v.mu.
func (v *Value[T]) postponeCheck(checked time.Time) {
	now := time.Now()
	switch {
	case !v.idle:
	case v.stateAt(now) != v.notified:
		v.watcher.wake.Set()
	// The value wakes at an age of less than four poll intervals, and becomes stale after five.
	case v.known.age(now) < 2*v.pollInterval() && now.Sub(v.lastDirectRead) < directReadInterval:
		v.timer.Reset(v.pollInterval()*7/5 - now.Sub(checked)) // exceeds any nextPollDelay
	}
}
