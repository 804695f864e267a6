package coord

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/strata-coord/strata/coord/internal/routing"
	"github.com/strata-coord/strata/coord/internal/sessions"
	"github.com/strata-coord/strata/tiers"
)

// maxCustomTiers limits the number of entries in Config.Tiers. The session table supports a fixed
// number of non-replicated tiers, and the eventual tier is one of them.
const maxCustomTiers = sessions.MaxTrees - 1

// checkTiers validates Config.Tiers.
func checkTiers(own map[string]tiers.Tier) error {
	if len(own) > maxCustomTiers {
		return fmt.Errorf("coord: Config.Tiers has %d tiers; the limit is %d", len(own),
			maxCustomTiers)
	}
	for _, name := range slices.Sorted(maps.Keys(own)) {
		err := routing.CheckTierName(name)
		switch {
		case err != nil:
		case routing.IsBuiltIn(name):
			err = fmt.Errorf("%s is the name of a built-in tier: choose another name", name)
		case own[name] == nil:
			err = errors.New("the custom tier is nil")
		}
		if err != nil {
			return fmt.Errorf("coord: Config.Tiers[%q]: %w", name, err)
		}
	}
	return nil
}

// customTier adapts a tier from Config.Tiers for use by a member. Clients compare every zxid that
// they receive with those of the replicated tree, so a custom tier's own zxids would mislead them.
// The adapter substitutes the replicated tree's current zxid, as the eventual tier does.
type customTier struct {
	tiers.Tier
	name string // the name by which routes refer to the tier
	zxid func() tiers.Zxid
}

// watcher forwards a customTier's events with the replicated tree's zxid. It must remain a
// comparable value type, because tiers identify watchers by equality.
type watcher struct {
	tiers.Watcher
	tier *customTier
}

func (w watcher) Notify(e tiers.Event) {
	e.Zxid = w.tier.zxid()
	w.Watcher.Notify(e)
}

// Contract returns the wrapped tier's contract, but declares that its zxids are not comparable
// between members.
func (t *customTier) Contract(path string) tiers.Contract {
	c := t.Tier.Contract(path)
	c.Tier, c.ReplicatedZxids = t.name, false
	return c
}

// query returns q without its conditions on zxids. They refer to the replicated tree, and mean
// nothing to the custom tier.
func (t *customTier) query(q tiers.Query) tiers.Query {
	q.AtLeast, q.Prefix = 0, false
	if q.Watch != nil {
		w := *q.Watch
		w.Watcher = watcher{w.Watcher, t}
		w.Since = 0 // the client may have missed any of the existing state
		q.Watch = &w
	}
	return q
}

func (t *customTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := t.Tier.Read(ctx, t.query(q))
	v.Zxid = t.zxid()
	return v, err
}

func (t *customTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	return t.relay(t.Tier.Submit(ctx, txn))
}

func (t *customTier) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	return t.relay(t.Tier.Follow(ctx, t.query(q), after.Below()))
}

func (t *customTier) relay(in *tiers.Pending) *tiers.Pending {
	p := tiers.Relay(in)
	in.Then(func(r tiers.Receipt, err error) {
		r.Zxid = t.zxid()
		r.View.Zxid = r.Zxid
		p.Complete(r, err)
	})
	return p
}

func (t *customTier) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	return t.Tier.AddWatch(path, scope, watcher{w, t})
}

func (t *customTier) HasWatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return t.Tier.HasWatch(watcher{w, t}, path, scope)
}

func (t *customTier) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return t.Tier.Unwatch(watcher{w, t}, path, scope)
}

// WatchesOf returns the number of watches of w, or 0 if the wrapped tier cannot count them.
func (t *customTier) WatchesOf(w tiers.Watcher) int {
	if x, ok := t.Tier.(tiers.WatchCounter); ok {
		return x.WatchesOf(watcher{w, t})
	}
	return 0
}

// EachWatch calls f for each watch, if the wrapped tier can list its watches.
func (t *customTier) EachWatch(f func(w tiers.Watcher, path string)) {
	if x, ok := t.Tier.(tiers.WatchLister); ok {
		x.EachWatch(t.unwrapped(f))
	}
}

// EachDataWatch calls f for each data watch, if the wrapped tier can list its data watches.
func (t *customTier) EachDataWatch(f func(w tiers.Watcher, path string)) {
	if x, ok := t.Tier.(tiers.DataWatchLister); ok {
		x.EachDataWatch(t.unwrapped(f))
	}
}

func (t *customTier) unwrapped(f func(tiers.Watcher, string)) func(tiers.Watcher, string) {
	return func(w tiers.Watcher, path string) {
		if x, ok := w.(watcher); ok {
			w = x.Watcher
		}
		f(w, path)
	}
}
