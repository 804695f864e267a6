package discovery

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

const (
	// defaultLossFraction is the fraction of a service that may be lost without triggering
	// mass-loss protection.
	defaultLossFraction = 0.5
	// minProtectedSize is the smallest service in which a partial loss triggers the protection.
	minProtectedSize = 4
	// lossWindow is the time within which losses count as one event. It exceeds the time over which
	// the sessions of a failed member expire.
	lossWindow = 30 * time.Second
	// retainFor is how long lost instances are retained beside registered ones.
	retainFor = 10 * time.Minute
	// maxLosses limits how many recently vanished instances a watcher remembers.
	maxLosses = 1 << 15
)

// KeepLost sets the fraction of a service that may be lost within 30 seconds before the watcher
// retains the lost instances: see [KeptLost]. The default is 0.5. With 1, instances are retained
// only if none remains.
func KeepLost(part float64) Option { return func(o *options) { o.part = part } }

// loss is the removal of an instance.
type loss struct {
	id       string
	instance *Instance // its last state; nil if that is unknown, or if it has registered again
	at       time.Time // by the clock of the member, once confirmed
	seen     time.Time // by the local clock
	siblings int       // remaining instances at the time; see tiers.Loss
}

// guard implements mass-loss protection (ADR 47). It assumes that every removal is a loss until
// confirm replaces its list with the member's, which omits the removals that clients requested. It
// has no clock, and belongs to the watcher's goroutine.
type guard struct {
	fraction    float64
	losses      []*loss // oldest first
	byID        map[string]*loss
	unconfirmed bool // instances were added or removed since the member was last queried
}

func newGuard(fraction float64) guard {
	return guard{fraction: fraction, byID: make(map[string]*loss)}
}

// removed records that an instance has disappeared. registered is the number of instances that
// remain.
func (g *guard) removed(last *Instance, registered int, now time.Time) {
	l := &loss{id: last.ID, instance: last, at: now, seen: now, siblings: registered}
	if n := len(g.losses); n > 0 { // continue on the member's clock
		previous := g.losses[n-1]
		l.at = previous.at.Add(now.Sub(previous.seen))
	}
	g.losses, g.byID[l.id], g.unconfirmed = append(g.losses, l), l, true
	for len(g.losses) > maxLosses || l.at.Sub(g.losses[0].at) > retainFor+lossWindow {
		if oldest := g.losses[0]; g.byID[oldest.id] == oldest {
			delete(g.byID, oldest.id)
		}
		g.losses[0], g.losses = nil, g.losses[1:]
	}
}

// added records that an instance has appeared. registered is the new number of instances.
func (g *guard) added(id string, registered int) {
	if len(g.losses) == 0 {
		return
	}
	if l := g.byID[id]; l != nil {
		l.instance = nil
		delete(g.byID, id)
	}
	latest := g.losses[len(g.losses)-1]
	latest.siblings, g.unconfirmed = max(latest.siblings, registered), true
}

// confirm replaces the losses with those that the member reports.
func (g *guard) confirm(reported []tiers.Loss, now time.Time) {
	known := g.byID
	g.losses, g.byID = make([]*loss, len(reported)), make(map[string]*loss, len(reported))
	for n, r := range reported {
		l := &loss{id: r.Name, at: r.Time, seen: r.Time, siblings: r.Siblings}
		if r.Time.After(now) {
			l.seen = now
		}
		if old := known[r.Name]; old != nil {
			l.instance, l.seen = old.instance, old.seen
		}
		if r.Name != "" {
			if l.instance == nil && r.Data != nil {
				l.instance = instanceOf(r.Name, r.Data, r.Time)
			}
			g.byID[r.Name] = l
		}
		g.losses[n] = l
	}
}

// mayProtect reports in constant time whether there are enough losses to trigger the protection,
// given the number of registered instances that are ready.
func (g *guard) mayProtect(ready int) bool {
	n := len(g.byID)
	return n > 0 && (ready == 0 || float64(n) > g.fraction*float64(n+ready))
}

// protect returns the losses to retain. eligible reports whether a lost instance would be ready if
// it were registered. ready is the number of registered instances that are ready, and unreadySince
// holds the sorted times since which the others have not been.
//
// The survivors of a loss are counted as of that loss or any later time, whichever is more. Hence a
// later drain or deregistration never revives instances that were lost before.
func (g *guard) protect(
	eligible func(*Instance) bool, ready int, unreadySince []time.Time, now time.Time,
) []*loss {
	var candidates []*loss
	peak := make([]int, len(g.losses)+1)
	for n, l := range slices.Backward(g.losses) {
		peak[n] = max(peak[n+1], l.siblings)
	}
	first, start := 0, -1 // indexes of candidates: the current window, and the first to retain
	for n, l := range g.losses {
		if l.instance != nil && eligible(l.instance) {
			candidates = append(candidates, l)
		}
		for first < len(candidates) && l.at.Sub(candidates[first].at) > lossWindow {
			first++
		}
		lost := len(candidates) - first
		if start >= 0 || lost == 0 {
			continue
		}
		unready, _ := slices.BinarySearchFunc(unreadySince, l.seen, time.Time.Compare)
		survivors := max(ready, peak[n]-unready)
		total := lost + survivors
		if survivors == 0 || total >= minProtectedSize &&
			float64(lost) > g.fraction*float64(total) && now.Sub(l.seen) <= retainFor {
			start = first
		}
	}
	if start < 0 {
		return nil
	}
	return candidates[start:]
}
