package discovery

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

const (
	// defaultLossFraction is the fraction of a service's instances that may disappear unexpectedly
	// before a watcher suspects the infrastructure and keeps using them. See [KeptLost].
	defaultLossFraction = 0.5
	// minProtectedSize is the number of instances that a service needs for a watcher to keep using
	// instances that have disappeared. A smaller service gets this protection only if no ready
	// instance remains.
	minProtectedSize = 4
	// lossWindow is the period within which unexpected disappearances of instances count as one
	// mass failure. It exceeds the time over which the sessions of a failed member expire.
	lossWindow = 30 * time.Second
	// retainFor is how long a watcher keeps using instances that disappeared in a mass failure, if
	// other instances are still registered.
	retainFor = 10 * time.Minute
	// maxLosses limits how many recently vanished instances a watcher remembers.
	maxLosses = 1 << 15
)

// KeepLost sets the fraction of a service's instances that may disappear unexpectedly within 30
// seconds. If more do, the watcher suspects the infrastructure and keeps using them: see
// [KeptLost]. The default is 0.5. With 1, or with fewer than four instances, it does so only if no
// ready instance remains.
func KeepLost(part float64) Option { return func(o *options) { o.part = part } }

// loss records that an instance disappeared unexpectedly, for example because its session expired.
type loss struct {
	id       string
	instance *Instance // its last state; nil if that is unknown, or if it has registered again
	at       time.Time // by the clock of the member, once confirmed
	seen     time.Time // by the local clock
	siblings int       // remaining instances at the time; see tiers.Loss
}

// guard detects when most instances of a service disappear at once, so that the watcher can keep
// using them (mass-loss protection, ADR 47). It treats every removal as unexpected until the member
// supplies its own list, which omits the removals that clients requested. It has no clock, and
// belongs to the watcher's goroutine.
type guard struct {
	fraction    float64
	losses      []*loss // oldest first
	byID        map[string]*loss
	unconfirmed bool // instances were added or removed since the member was last queried
}

func newGuard(fraction float64) guard {
	return guard{fraction: fraction, byID: make(map[string]*loss)}
}

// removed records that an instance has disappeared, and how many instances remain registered.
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

// added records that an instance has appeared, and how many instances are now registered.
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

// confirm replaces the disappearances that the watcher has observed with the member's list, which
// omits deliberate deregistrations.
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

// mayProtect is a constant-time precheck: it reports whether enough instances have disappeared that
// they might have to be kept in use. Its argument is the number of registered instances that are
// ready.
func (g *guard) mayProtect(ready int) bool {
	n := len(g.byID)
	return n > 0 && (ready == 0 || float64(n) > g.fraction*float64(n+ready))
}

// protect returns the vanished instances that callers should keep using, because too many
// disappeared at once. The function eligible reports whether such an instance would be ready if it
// were registered. The argument ready counts the registered instances that are ready, and
// unreadySince holds, in order, the time at which each of the others stopped being ready.
//
// To judge a disappearance, protect uses the highest number of instances that have been registered
// at any time after it. A later drain or deregistration therefore cannot make an earlier
// disappearance look like a mass failure.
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
