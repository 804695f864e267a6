package simple

import (
	"errors"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/tiers"
)

// Watches is a watch table for custom tiers. Embedding it provides the AddWatch, HasWatch and
// Unwatch methods of [tiers.Tier]. The tier must call [Watches.Arm] from its reads and
// [Watches.Fire] from its writes while it holds its own lock, so that no change can occur between a
// read and the setting of its watch.
type Watches struct {
	hub   *watch.Hub
	fired *atomic.Uint64 // the number of events so far
}

// NewWatches returns an empty watch table.
func NewWatches() Watches { return Watches{watch.New(), new(atomic.Uint64)} }

// AddWatch sets a watch that reports subsequent changes to path.
func (w Watches) AddWatch(path string, scope tiers.Scope, to tiers.Watcher) error {
	w.hub.Add(path, scope, to)
	return nil
}

// HasWatch reports whether the watcher has a watch with the given scope on exactly this path.
func (w Watches) HasWatch(by tiers.Watcher, path string, scope tiers.Scope) bool {
	return w.hub.Has(path, scope, by)
}

// Unwatch removes the watcher's matching watches, as described in [tiers.Tier].
func (w Watches) Unwatch(by tiers.Watcher, path string, scope tiers.Scope) bool {
	return w.hub.Remove(path, scope, by)
}

// EachWatch calls f once for each watcher and watched path. A member uses it when its routes
// change, and for the ZooKeeper commands wchs, wchc and wchp. f must return quickly and must not
// call w.
func (w Watches) EachWatch(f func(by tiers.Watcher, path string)) { w.hub.Each(f) }

// EachDataWatch is like EachWatch, but includes only watches that report data changes.
func (w Watches) EachDataWatch(f func(by tiers.Watcher, path string)) { w.hub.EachData(f) }

// Fire delivers an event to the matching watchers. Calls must not overlap, and must return before
// the transaction's Pending completes.
func (w Watches) Fire(ev tiers.Event) {
	w.fired.Add(1)
	ev.Seq = w.Seq()
	w.hub.Fire(ev)
}

// Seq returns the number of the tier's current state. Fire and Arm record it in events and views. A
// tier should also record it in the Receipt of each transaction, before it releases its lock.
func (w Watches) Seq() tiers.Seq { return tiers.Seq(w.fired.Load() + 1) }

// Arm sets the watch that q requests, if any, and records that in v.Armed. v and err are the result
// of the read.
//
// After reconnecting, a ZooKeeper client asks to restore its previous watches (see Rearm in
// [tiers.WatchSpec]). Arm restores a watch only if v.Stat and v.Zxid show that the client has
// missed no change; otherwise the client receives a change event. A tier whose zxids are not those
// of the replicated tree should leave v.Zxid zero, so that every existing znode counts as changed.
func (w Watches) Arm(q *tiers.Query, v *tiers.View, err error) {
	v.Seq = w.Seq()
	spec, missing := q.Watch, errors.Is(err, tiers.ErrNoNode)
	switch {
	case spec == nil, err != nil && !(missing && q.Want == tiers.WantStat):
		return
	case spec.Rearm && q.Want != tiers.WantNothing &&
		(missing != spec.ExpectMissing || !missing && changed(spec, v)):
		return
	}
	path := q.Path
	if path == "" {
		path = "/"
	}
	w.hub.Add(path, spec.Scope, spec.Watcher)
	v.Armed = true
}

// changed reports whether a restored watch may have missed a change since the last zxid that its
// client saw.
func changed(spec *tiers.WatchSpec, v *tiers.View) bool {
	last := v.Stat.Mzxid
	if spec.Scope == tiers.ScopeChildren {
		last = v.Stat.Pzxid
	}
	return last == 0 || last > min(spec.Since, v.Zxid)
}

// WatchesOf returns the number of watches that the watcher has. Members use it to enforce watch
// limits.
func (w Watches) WatchesOf(by tiers.Watcher) int { return w.hub.Of(by) }
