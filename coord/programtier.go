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

// maxProgramTiers leaves room for the eventual tier in the session table.
const maxProgramTiers = sessions.MaxTrees - 1

// checkTiers returns what is wrong with Config.Tiers.
func checkTiers(own map[string]tiers.Tier) error {
	if len(own) > maxProgramTiers {
		return fmt.Errorf("coord: Config.Tiers has %d tiers: at most %d are possible", len(own),
			maxProgramTiers)
	}
	for _, name := range slices.Sorted(maps.Keys(own)) {
		err := routing.CheckTierName(name)
		switch {
		case err != nil:
		case routing.IsBuiltIn(name):
			err = fmt.Errorf("%s is a tier of every member: choose another name", name)
		case own[name] == nil:
			err = errors.New("it is nil")
		}
		if err != nil {
			return fmt.Errorf("coord: Config.Tiers[%q]: %w", name, err)
		}
	}
	return nil
}

// programTier is a tier of Config.Tiers as a member shows it. Clients compare the positions that
// they are told with those of the replicated tree; those of another tree would mislead them. So
// they get the replicated tree's, as from the eventual tier.
type programTier struct {
	tiers.Tier
	name string // in routes
	zxid func() tiers.Zxid
}

// watcher passes on the events of a programTier. Two of the same fields are equal, as tiers know
// watchers by comparing them.
type watcher struct {
	tiers.Watcher
	of *programTier
}

func (w watcher) Notify(e tiers.Event) {
	e.Zxid = w.of.zxid()
	w.Watcher.Notify(e)
}

// Contract is the tier's, but its positions do not compare with those of other members.
func (t *programTier) Contract(path string) tiers.Contract {
	c := t.Tier.Contract(path)
	c.Tier, c.ReplicatedZxids = t.name, false
	return c
}

// query takes out what a position of the replicated tree asks for.
func (t *programTier) query(q tiers.Query) tiers.Query {
	q.AtLeast, q.Prefix = 0, false
	if q.Watch != nil {
		w := *q.Watch
		w.Watcher = watcher{w.Watcher, t}
		w.Since = 0 // whatever is there may be new to the client
		q.Watch = &w
	}
	return q
}

func (t *programTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := t.Tier.Read(ctx, t.query(q))
	v.Zxid = t.zxid()
	return v, err
}

func (t *programTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	return t.relay(t.Tier.Submit(ctx, txn))
}

func (t *programTier) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	return t.relay(t.Tier.Follow(ctx, t.query(q), after.Below()))
}

func (t *programTier) relay(in *tiers.Pending) *tiers.Pending {
	p := tiers.Relay(in)
	in.Then(func(r tiers.Receipt, err error) {
		r.Zxid = t.zxid()
		r.View.Zxid = r.Zxid
		p.Complete(r, err)
	})
	return p
}

func (t *programTier) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	return t.Tier.AddWatch(path, scope, watcher{w, t})
}

func (t *programTier) HasWatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return t.Tier.HasWatch(watcher{w, t}, path, scope)
}

func (t *programTier) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return t.Tier.Unwatch(watcher{w, t}, path, scope)
}

// WatchesOf counts the watches of w, if the tier can.
func (t *programTier) WatchesOf(w tiers.Watcher) int {
	if x, ok := t.Tier.(tiers.WatchCounter); ok {
		return x.WatchesOf(watcher{w, t})
	}
	return 0
}

// EachWatch calls f with all watches, if the tier can tell them.
func (t *programTier) EachWatch(f func(w tiers.Watcher, path string)) {
	if x, ok := t.Tier.(tiers.WatchLister); ok {
		x.EachWatch(t.unwrapped(f))
	}
}

// EachDataWatch calls f with the watches of data, if the tier can tell them.
func (t *programTier) EachDataWatch(f func(w tiers.Watcher, path string)) {
	if x, ok := t.Tier.(tiers.DataWatchLister); ok {
		x.EachDataWatch(t.unwrapped(f))
	}
}

func (t *programTier) unwrapped(f func(tiers.Watcher, string)) func(tiers.Watcher, string) {
	return func(w tiers.Watcher, path string) {
		if x, ok := w.(watcher); ok {
			w = x.Watcher
		}
		f(w, path)
	}
}
