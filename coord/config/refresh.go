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
				if ctx.Err() != nil {
					return
				}
				other.confirmCached(ctx, &c)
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
	return !v.sharesChecks(c) || v.checks == nil || v.known.age(now) >= v.staleAfter() ||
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
	var unverified []*statCheck
	for _, value := range append(v.checks.beginPass(v, c, asOf), v) {
		if check := value.confirm(c, asOf, view.Zxid); check != nil {
			unverified = append(unverified, check)
		}
	}
	verifyStats(ctx, v.staging.Tier, unverified)
	return nil
}

// sharesChecks reports whether another value's check can confirm this one. A value that uses
// WithIdentity always reads its own znode, because members may withhold events about protected
// znodes from agents. The caller must hold v.mu.
func (v *Value[T]) sharesChecks(c *tiers.Contract) bool {
	return c.ReplicatedZxids && len(v.identities) == 0 && !v.doubted && v.isUnchanged(c)
}

// isUnchanged reports whether the value's last read succeeded and no watch event has arrived since.
// It is false if that read was served by a different znode tree than the one that c describes, for
// example because the path has moved to another tier. The caller must hold v.mu.
func (v *Value[T]) isUnchanged(c *tiers.Contract) bool {
	k := &v.known
	return !v.watcher.dirty.Load() && !k.due && k.failed == nil && !k.stage.unknown &&
		k.tree == treeOf(*c)
}

// confirm is this value's part of a pass on a route that is not cached. A read with the contract c
// has shown that the tree was at zxid at the time asOf. If that does not suffice to confirm the
// value, confirm returns the comparison that does. It does nothing if the value has a pending
// change or another contract.
func (v *Value[T]) confirm(c *tiers.Contract, asOf time.Time, zxid tiers.Zxid) *statCheck {
	if v.tier.Contract(v.path) != *c {
		return nil
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.sharesChecks(c) {
		return nil
	}
	if v.verifies && (zxid == 0 || zxid != v.verified) {
		held := v.known.content
		return &statCheck{v.path, func(view *tiers.View, err error) {
			v.mu.Lock()
			defer v.mu.Unlock()
			v.verified = zxid
			v.confirmStat(c, &held, view, err, asOf)
		}}
	}
	v.known.confirm(asOf)
	v.renew()
	v.postponeCheck(time.Now())
	return nil
}

// confirmCached is this value's part of a pass on a route that may be cached.
func (v *Value[T]) confirmCached(ctx context.Context, c *tiers.Contract) {
	if v.tier.Contract(v.path) != *c {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.sharesChecks(c) {
		return
	}
	begun := time.Now()
	if begun.Sub(v.lastDirectRead) < v.pollInterval()/2 {
		v.postponeCheck(v.lastDirectRead)
		return
	}

	held := v.known.content
	v.mu.Unlock()
	// The state of the staging tier belongs to the value's own goroutine.
	view, err := v.staging.Tier.Read(ctx, tiers.Query{Path: v.path, Want: tiers.WantStat})
	v.mu.Lock()
	v.confirmStat(c, &held, &view, err, begun.Add(-view.Staleness))
}

// confirmStat confirms the value as of the given time if a read of its Stat, with the result view
// and err, shows the content that the value held before that read. After any other result, the
// value reads its own znode. The caller must hold v.mu.
func (v *Value[T]) confirmStat(
	c *tiers.Contract, held *content, view *tiers.View, err error, asOf time.Time,
) {
	k := &v.known
	same := err == nil && view.Stat.Mzxid == held.at
	if held.isMissing() {
		same = errors.Is(err, tiers.ErrNoNode)
	}
	switch {
	case !v.sharesChecks(c):
	case same && k.at == held.at && k.isMissing() == held.isMissing():
		v.lastDirectRead = time.Now()
		k.confirm(asOf)
		v.renew()
		v.postponeCheck(v.lastDirectRead)
	default:
		v.doubted = true
		v.watcher.wake.Set()
	}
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
