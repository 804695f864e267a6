package availability

import (
	"log/slog"
	"slices"
	"time"
)

// The kinds of clients and the sources of listings, as named in the protocol of driver.
const (
	kindInstance  = "instance"
	kindCandidate = "candidate"
	kindCaller    = "caller"

	sourceCache  = "cache"
	sourceLookup = "lookup"
)

// gapTolerance is the time for which listings may omit a healthy instance. Curator deletes and
// recreates its registration after every reconnect, so each system has shorter gaps.
const gapTolerance = 500 * ms

// serviceResult is the outcome of a rolling deploy for one service. The page defines the values.
type serviceResult struct {
	Library        string `json:"library"`
	Agent          bool   `json:"agent,omitempty"`
	FailedLookups  count  `json:"failed_lookups"`
	Missing        count  `json:"missing"`
	Unlisted       count  `json:"unlisted"`
	Dead           count  `json:"dead"`
	LostSessions   count  `json:"lost_sessions"`
	LostCandidates count  `json:"lost_candidate_sessions"`
	CompleteMillis int64  `json:"complete_ms"`
	ExactMillis    int64  `json:"exact_ms"`
	Converged      bool   `json:"converged"`
}

// ledger compares the listings of one service with the instances that are really running. It is not
// safe for concurrent use.
type ledger struct {
	log     *slog.Logger
	clients map[string]*clientRecord
	views   map[viewID]*view

	lookups        count // the successful lookups, out of those that were due
	unlisted, dead count // at the end of the outage
	healed         time.Time
	lastIncomplete time.Time // of a listing that lacked a running instance
	lastStale      time.Time // of a listing that had a stopped instance
}

type clientRecord struct {
	kind          string
	batch         int
	inOutage      bool // the deploy started or stopped the instance during the outage
	stopped       bool
	missing, lost bool
	watching      bool
	lookupSent    time.Time // zero unless a lookup is in flight
	lookupCounts  bool
}

type viewID struct{ caller, source string }

// view is the sequence of listings that one caller receives from one source.
type view struct {
	latest      []string
	seen        map[string]bool
	absentSince map[string]time.Time
}

func newLedger(log *slog.Logger) *ledger {
	return &ledger{log: log, clients: make(map[string]*clientRecord), views: make(map[viewID]*view)}
}

// beginLookup records that a lookup is due, and reports whether the caller is free to send it.
func (l *ledger) beginLookup(now time.Time, caller string, counts bool) bool {
	if counts {
		l.lookups.Of++
	}
	c := l.clients[caller]
	if !c.lookupSent.IsZero() {
		return false
	}
	c.lookupSent, c.lookupCounts = now, counts
	return true
}

// record applies a line of a driver's output. It ignores the clients of other services.
func (l *ledger) record(now time.Time, event, name string, args []string) {
	c := l.clients[name]
	if c == nil || c.stopped {
		return
	}
	switch event {
	case sourceCache:
		l.observe(now, viewID{name, event}, args)
		return
	case sourceLookup:
		if now.Sub(c.lookupSent) <= requestDeadline {
			l.observe(now, viewID{name, event}, args)
			if c.lookupCounts {
				l.lookups.N++
			}
		}
		c.lookupSent = time.Time{}
		return
	case "error":
		c.lookupSent = time.Time{}
	case "watching":
		c.watching = true
	case "lost":
		c.lost = true
	}
	l.log.Info(event, "client", name, "detail", args)
}

func (l *ledger) observe(now time.Time, id viewID, listing []string) {
	v := l.views[id]
	if v == nil {
		v = &view{seen: make(map[string]bool), absentSince: make(map[string]time.Time)}
		l.views[id] = v
	}
	for name, c := range l.clients {
		listed := slices.Contains(listing, name)
		if listed != slices.Contains(v.latest, name) {
			l.log.Info("listing changed", id.source, id.caller, "instance", name, "listed", listed)
		}
		switch {
		case c.kind == kindCaller:
		case c.stopped:
			if listed {
				l.lastStale = now
			}
		case listed:
			v.seen[name] = true
			delete(v.absentSince, name)
		case v.absentSince[name].IsZero():
			v.absentSince[name] = now
		case now.Sub(v.absentSince[name]) >= gapTolerance:
			l.lastIncomplete = now
			if v.seen[name] && !c.missing {
				c.missing = true
				l.log.Warn("healthy instance is missing", id.source, id.caller, "instance", name)
			}
		}
	}
	v.latest = listing
}

// isMisreported reports whether any caller's latest listing from source is wrong about an instance.
func (l *ledger) isMisreported(instance, source string) bool {
	for name, c := range l.clients {
		if c.kind != kindCaller {
			continue
		}
		v := l.views[viewID{name, source}]
		if v == nil || slices.Contains(v.latest, instance) == l.clients[instance].stopped {
			return true
		}
	}
	return false
}

// isExact reports whether all latest listings have exactly the running instances.
func (l *ledger) isExact() bool {
	for name, c := range l.clients {
		if c.kind != kindCaller &&
			(l.isMisreported(name, sourceCache) || l.isMisreported(name, sourceLookup)) {
			return false
		}
	}
	return true
}

func (l *ledger) endOutage(now time.Time) {
	l.healed = now
	for name, c := range l.clients {
		switch {
		case !c.inOutage:
		case c.stopped:
			l.dead.add(l.isMisreported(name, sourceCache))
		default:
			l.unlisted.add(l.isMisreported(name, sourceCache))
		}
	}
}

func (l *ledger) result() serviceResult {
	complete := max(0, l.lastIncomplete.Sub(l.healed))
	r := serviceResult{
		FailedLookups: count{l.lookups.Of - l.lookups.N, l.lookups.Of},
		Unlisted:      l.unlisted, Dead: l.dead, Converged: l.isExact(),
		CompleteMillis: complete.Milliseconds(),
		ExactMillis:    max(complete, l.lastStale.Sub(l.healed)).Milliseconds(),
	}
	for _, c := range l.clients {
		if c.kind != kindCaller {
			r.Missing.add(c.missing)
		}
		if c.kind == kindCandidate {
			r.LostCandidates.add(c.lost)
		} else {
			r.LostSessions.add(c.lost)
		}
	}
	return r
}
