package config

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

// ear is the tiers.Watcher of a value.
type ear struct {
	heard atomic.Bool // something has changed since the znode was last read
	wake  notify.Signal
}

func (e *ear) Notify(tiers.Event) {
	e.heard.Store(true)
	e.wake.Set()
}

// lookAlone is how often each value looks at its znode, whatever it hears.
const lookAlone = 30 * time.Second

// look makes sure that the value is what the znode holds.
//
// The events of a tree come before any answer that shows their changes. So one question about the
// state of the tree does for all values of a group that have heard nothing. Others, and now and
// then each, look at their own znode. Values with identities always do: members may keep events of
// protected znodes from agents.
func (v *Value[T]) look(ctx context.Context) error {
	c := v.tier.Contract(v.path)
	now := time.Now()
	v.mu.Lock()
	alone := v.group == nil || !c.ReplicatedZxids || len(v.identities) > 0 || !v.quiet(&c) ||
		now.Sub(v.looked) >= lookAlone
	recent := v.known.age(now) < v.every()*3/4
	v.mu.Unlock()
	switch {
	case alone:
		return v.read(ctx)
	case recent: // another value has asked
		return nil
	}
	view, err := v.tier.Read(ctx, tiers.Query{Path: v.path, Want: tiers.WantNothing})
	if err != nil {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.known.failed = err
		return err
	}
	v.group.confirm(&c, now.Add(-view.Staleness))
	return nil
}

// quiet tells that nothing was heard of the znode since it was read, in the tree that c is of.
// Callers hold mu.
func (v *Value[T]) quiet(c *tiers.Contract) bool {
	k := &v.known
	return !v.ear.heard.Load() && !k.due && k.failed == nil && k.tree == treeOf(*c)
}

// confirm notes that the tree is as it was at that time.
func (v *Value[T]) confirm(c *tiers.Contract, asOf time.Time) {
	own := v.tier.Contract(v.path)
	v.mu.Lock()
	defer v.mu.Unlock()
	if own == *c && len(v.identities) == 0 && v.quiet(c) {
		v.known.confirm(asOf)
		v.renew()
	}
}
