package config

import (
	"context"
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

// refresh confirms that the value is current, and reloads it if not.
//
// Watch events are delivered before any read response that reflects the change. A single read
// therefore confirms every value in a Group that has received no event. A value reads its own znode
// if it has received an event, or after directReadInterval. A value that uses WithIdentity always
// reads its own znode, because members may withhold events about protected znodes from agents.
func (v *Value[T]) refresh(ctx context.Context) error {
	c := v.tier.Contract(v.path)
	v.mu.Lock()
	alone := v.group == nil || !c.ReplicatedZxids || len(v.identities) > 0 || !v.isUnchanged(&c) ||
		time.Since(v.lastDirectRead) >= directReadInterval
	v.mu.Unlock()
	if alone {
		return v.read(ctx)
	}

	// Another value's read probably confirms this one, but it may be blocked on a different tier.
	select {
	case v.group.polling <- struct{}{}:
		defer func() { <-v.group.polling }()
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
	v.confirm(&c, asOf) // the group may skip this confirmation
	v.group.confirm(&c, asOf)
	return nil
}

// isUnchanged reports whether the value's last read succeeded and no watch event has arrived since.
// It is false if that read was served by a different znode tree than the one that c describes, for
// example because the path has moved to another tier. The caller must hold v.mu.
func (v *Value[T]) isUnchanged(c *tiers.Contract) bool {
	k := &v.known
	return !v.watcher.dirty.Load() && !k.due && k.failed == nil && !k.stage.unknown &&
		k.tree == treeOf(*c)
}

// confirm records that the value was still current at the time asOf, based on any value's read from
// a tier with the consistency guarantees c. It does nothing if this value has a pending change or
// its tier has different guarantees.
func (v *Value[T]) confirm(c *tiers.Contract, asOf time.Time) {
	own := v.tier.Contract(v.path)
	v.mu.Lock()
	defer v.mu.Unlock()
	if own == *c && len(v.identities) == 0 && v.isUnchanged(c) {
		v.known.confirm(asOf)
		v.renew()
	}
}
