package tiers

import (
	"context"
	"slices"
)

// As returns a view of t that adds ids to the callers of every read, transaction and feed. Its
// watchers receive events for the znodes that ids may read.
func As(t Tier, ids ...Identity) Tier {
	if len(ids) == 0 {
		return t
	}
	return &as{t, ids}
}

type as struct {
	Tier
	ids []Identity // constant
}

// Uncopied implements [CacheBypasser].
func (a *as) Uncopied() Tier {
	if c, ok := a.Tier.(CacheBypasser); ok {
		return &as{c.Uncopied(), a.ids}
	}
	return a
}

// Feed implements [Feeder].
func (a *as) Feed(q FeedQuery) (Feed, error) {
	q.Caller = a.callers(q.Caller)
	return FeedOf(a.Tier, q)
}

// WatchesOf implements [WatchCounter].
func (a *as) WatchesOf(w Watcher) int {
	if c, ok := a.Tier.(WatchCounter); ok {
		return c.WatchesOf(a.watcher(w))
	}
	return 0
}

// EachWatch implements [WatchLister].
func (a *as) EachWatch(f func(Watcher, string)) {
	if l, ok := a.Tier.(WatchLister); ok {
		l.EachWatch(func(w Watcher, path string) { f(a.original(w), path) })
	}
}

// EachDataWatch implements [DataWatchLister].
func (a *as) EachDataWatch(f func(Watcher, string)) {
	if l, ok := a.Tier.(DataWatchLister); ok {
		l.EachDataWatch(func(w Watcher, path string) { f(a.original(w), path) })
	}
}

// original is the inverse of watcher. It returns other views' watchers unchanged.
func (a *as) original(w Watcher) Watcher {
	if i, ok := w.(identified); ok && i.as == a {
		return i.Watcher
	}
	if i, ok := w.(identifiedSession); ok && i.as == a {
		return i.SessionWatcher
	}
	return w
}

func (a *as) callers(more []Identity) []Identity {
	all := slices.Clip(a.ids)
	for _, id := range more {
		if !slices.Contains(all, id) {
			all = append(all, id)
		}
	}
	return all
}

func (a *as) Read(ctx context.Context, q Query) (View, error) {
	return a.Tier.Read(ctx, a.query(q))
}

func (a *as) Follow(ctx context.Context, q Query, after *Pending) *Pending {
	return a.Tier.Follow(ctx, a.query(q), after)
}

func (a *as) query(q Query) Query {
	q.Caller = a.callers(q.Caller)
	if q.Watch != nil && q.Watch.Watcher != nil {
		w := *q.Watch
		w.Watcher = a.watcher(w.Watcher)
		q.Watch = &w
	}
	return q
}

func (a *as) Submit(ctx context.Context, txn Txn) *Pending {
	txn.Caller = a.callers(txn.Caller)
	return a.Tier.Submit(ctx, txn)
}

func (a *as) AddWatch(path string, scope Scope, w Watcher) error {
	return a.Tier.AddWatch(path, scope, a.watcher(w))
}

func (a *as) HasWatch(w Watcher, path string, scope Scope) bool {
	return a.Tier.HasWatch(a.watcher(w), path, scope)
}

func (a *as) Unwatch(w Watcher, path string, scope Scope) bool {
	return a.Tier.Unwatch(a.watcher(w), path, scope)
}

// watcher adds the identities to w. The result is a SessionWatcher if w is.
func (a *as) watcher(w Watcher) Watcher {
	if s, ok := w.(SessionWatcher); ok {
		return identifiedSession{s, a}
	}
	return identified{w, a}
}

type identifiedSession struct {
	SessionWatcher
	as *as
}

// Identities implements [IdentifiedWatcher].
func (i identifiedSession) Identities() []Identity { return i.as.ids }

// identified is a watcher for whom an as watches. Two of the same are equal.
type identified struct {
	Watcher
	as *as
}

// Identities implements [IdentifiedWatcher].
func (i identified) Identities() []Identity { return i.as.ids }
