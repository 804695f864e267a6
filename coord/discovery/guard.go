package discovery

import (
	"bytes"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

const (
	// lossWindow is the period within which unexpected disappearances of instances count as one
	// failure. It exceeds the time over which the sessions of a failed member expire.
	lossWindow = 30 * time.Second
	// minSilence is the default minimum session timeout, and thus how long an instance has normally
	// been unchanged when its session expires.
	minSilence = 4 * time.Second
	// While a service has a ready instance, [KeepLost] needs it to have had minProtectedSize of
	// them, and applies for retainFor.
	minProtectedSize = 4
	retainFor        = 10 * time.Minute
	// maxLosses limits how many recently vanished instances a watcher remembers.
	maxLosses = 1 << 15
)

// KeepLost makes a watcher use lost instances even though others are ready, if a service with at
// least four ready instances loses more than the given fraction within 30 seconds. That lasts for
// up to ten minutes. With the default of 1, lost instances are only a last resort: see [KeptLost].
func KeepLost(part float64) Option { return func(o *options) { o.part = part } }

// loss records that an instance disappeared unexpectedly, for example because its session expired.
type loss struct {
	id       string
	instance *Instance // its last state; nil if that is unknown, or if it has registered again
	at       time.Time // by the clock of the member, once confirmed
	seen     time.Time // by the local clock
	siblings int       // remaining instances at the time; see tiers.Loss
}

// wasUnready reports whether the instance is known to have been unhealthy or drained when it
// disappeared.
func (l *loss) wasUnready(s *settings) bool {
	i := s.apply(l.instance)
	return i != nil && !i.Ready() && (!l.instance.Ready() || !i.Since.After(l.at))
}

// guard decides which lost instances callers use (ADR 47). It has no clock, and belongs to the
// watcher's goroutine.
//
// An instance is lost if it disappears without a request from its client, as when its session
// expires. A partition can expire the sessions of healthy instances, so the rule is: if a loss
// leaves a service without a ready instance, callers keep using the ones that were lost within
// lossWindow before it. [KeepLost] extends that to the loss of a large fraction.
//
// A watch event does not show why an instance has disappeared. The guard therefore treats every
// removal as a loss, until the member supplies its own list of losses. The result is only as exact
// as that list.
//
// A deliberate removal counts as a loss in these cases, unless the instance was drained first:
//
//   - There is no list, because the member is unreachable or the service is in a custom tier.
//   - The member has caught up from a Raft snapshot, which does not show how a session has ended.
//
// A loss can be missed in these cases:
//
//   - The member has not observed it: it joined the cluster after the sessions expired, or was down
//     or partitioned from before the instances registered until after they expired.
//   - The service has since moved to another tier.
//   - The watcher starts after the expiry, while no member is reachable.
//   - The watcher starts after the expiry, and an unhealthy ZooKeeper client without "since" in its
//     data expired more than minSilence after the ready instances.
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
			// The watcher may have missed the instance's last change.
			if r.Data != nil && (l.instance == nil || !bytes.Equal(l.instance.Data, r.Data)) {
				l.instance = instanceOf(r.Name, r.Data, r.Time.Add(-minSilence))
				if l.instance != nil {
					l.instance.written = time.Time{} // unknown, so rely on Since
				}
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

// protect returns the lost instances that callers should use. The function eligible reports whether
// such an instance would be ready if it were registered. The argument ready counts the registered
// instances that are ready, and unreadySince holds the time of each other one's last change.
//
// A loss is judged by its survivors: the most instances that may have been ready at any time after
// it. A later drain, deregistration or failed check cannot lower that number, and so never revives
// an instance. Members record only the number of siblings, so a sibling counts as a survivor unless
// it has been unready and unchanged since before the loss. If the loss of a ready instance has no
// survivors, callers use the instances that were lost from lossWindow before it.
func (g *guard) protect(
	s *settings, eligible func(*Instance) bool, ready int, unreadySince []time.Time, now time.Time,
) []*loss {
	departed := 0 // entries of unreadySince that are no longer siblings at the current loss
	for _, l := range g.losses {
		if l.wasUnready(s) {
			unreadySince = append(unreadySince, s.apply(l.instance).lastChange())
			departed++
		}
	}
	slices.SortFunc(unreadySince, time.Time.Compare)

	// Go backward in time, because a loss has at least the survivors of every later one.
	survivors := make([]int, len(g.losses)+1)
	survivors[len(g.losses)] = ready
	for n, l := range slices.Backward(g.losses) {
		byMember, _ := slices.BinarySearchFunc(unreadySince, l.at, time.Time.Compare)
		byWatcher, _ := slices.BinarySearchFunc(unreadySince, l.seen, time.Time.Compare)
		survivors[n] = max(survivors[n+1], l.siblings-max(min(byMember, byWatcher)-departed, 0))
		if l.wasUnready(s) {
			departed--
		}
	}

	// Find the first window of losses that left too few survivors. Later losses are kept too.
	var candidates []*loss
	first, start := 0, -1 // indexes of candidates: the current window, and the first to retain
	for n, l := range g.losses {
		if l.instance != nil && eligible(l.instance) {
			candidates = append(candidates, l)
		}
		for first < len(candidates) && l.at.Sub(candidates[first].at) > lossWindow {
			first++
		}
		lost := len(candidates) - first
		if start >= 0 || lost == 0 || l.wasUnready(s) {
			continue
		}
		total := lost + survivors[n]
		if survivors[n] == 0 || total >= minProtectedSize &&
			float64(lost) > g.fraction*float64(total) && now.Sub(l.seen) <= retainFor {
			start = first
		}
	}
	if start < 0 {
		return nil
	}
	return candidates[start:]
}
