package availability

import (
	"log/slog"
	"math"
	"slices"
	"time"
)

// The kinds of clients, as named in the protocol of driver.
const (
	kindInstance  = "instance"
	kindCandidate = "candidate"
	kindCaller    = "caller"
)

// serviceResult is the outcome of a deploy for one service. The page defines the values.
type serviceResult struct {
	Library        string `json:"library"`
	Agent          bool   `json:"agent,omitempty"`
	During         shares `json:"during"`
	After          shares `json:"after,omitzero"`
	FailedLookups  count  `json:"failed_lookups"`
	LostSessions   count  `json:"lost_sessions"`
	LostCandidates count  `json:"lost_candidate_sessions"`
	ExactMillis    int64  `json:"exact_ms"`
	Converged      bool   `json:"converged"`
}

// shares describes the callers' lists in one phase of a trial.
type shares struct {
	Seconds float64 `json:"seconds"`
	Reached float64 `json:"reached_percent"`
	Listed  float64 `json:"listed_percent"`
}

// phase is a part of a trial that has its own shares.
type phase int

const (
	phaseUnmeasured phase = iota
	phaseDuring
	phaseAfter
	phaseCount
)

// instanceState is what a caller would find at the address of an instance.
type instanceState int

const (
	stateRunning  instanceState = iota
	stateDraining               // serves requests, but should no longer be listed
	stateDead
)

// ledger compares the callers' lists of one service with the instances that are really running.
//
// Lists and instances change only through its methods, and each method first accounts for the time
// since the previous change. The shares are therefore means over time, without sampling. For
// example, a list with two running and four dead instances reaches 33% for as long as it lasts.
//
// A ledger is not safe for concurrent use.
type ledger struct {
	log     *slog.Logger
	clients map[string]*clientRecord

	phase     phase
	totals    [phaseCount]totals
	accounted time.Time // the totals cover the time until then
	lastEvent time.Time // when an instance or the cluster last changed
	lastWrong time.Time // when a list last differed from the running instances
	lookups   count     // the successful lookups, out of those that were due
}

// totals holds integrals over time, in seconds.
type totals struct {
	elapsed                  float64
	callers, reached, listed float64 // sums over the callers
}

type clientRecord struct {
	kind  string
	batch int
	state instanceState
	lost  bool // its library reported a lost session

	// The following fields apply to callers.
	list       []string
	lookupSent time.Time // zero unless a lookup is in flight
}

func newLedger(log *slog.Logger) *ledger {
	return &ledger{log: log, clients: make(map[string]*clientRecord)}
}

// rate returns the share of a list that serves requests, the share of the running instances that
// are in the list, and whether the list has exactly those.
func (l *ledger) rate(list []string) (reached, listed float64, exact bool) {
	var serving, found count
	for _, name := range list {
		c := l.clients[name]
		serving.add(c != nil && c.state != stateDead)
	}
	for name, c := range l.clients {
		if c.kind != kindCaller && c.state == stateRunning {
			found.add(slices.Contains(list, name))
		}
	}
	return serving.percent() / 100, found.percent() / 100, found.N == found.Of && found.N == len(list)
}

// account adds the time since the previous change to the totals of the current phase.
func (l *ledger) account(now time.Time) {
	seconds, t := now.Sub(l.accounted).Seconds(), &l.totals[l.phase]
	l.accounted = now
	if l.phase == phaseUnmeasured {
		return
	}
	t.elapsed += seconds
	for _, c := range l.clients {
		if c.kind != kindCaller {
			continue
		}
		reached, listed, exact := l.rate(c.list)
		t.callers += seconds
		t.reached += seconds * reached
		t.listed += seconds * listed
		if !exact {
			l.lastWrong = now
		}
	}
}

// beginPhase ends the current phase.
func (l *ledger) beginPhase(now time.Time, p phase) {
	l.account(now)
	l.phase = p
	if p != phaseUnmeasured {
		l.lastEvent = now
	}
}

// add records the start of a client. An instance counts as running even before it has registered.
func (l *ledger) add(now time.Time, name, kind string, batch int) {
	l.account(now)
	l.clients[name], l.lastEvent = &clientRecord{kind: kind, batch: batch}, now
	l.log.Info("starting", "client", name, "kind", kind, "batch", batch)
}

// setState changes the state of the instances of a batch.
func (l *ledger) setState(now time.Time, batch int, state instanceState) {
	l.account(now)
	l.lastEvent = now
	for _, c := range l.clients {
		if c.batch == batch {
			c.state = state
		}
	}
}

// beginLookups records that a lookup is due at each caller, and returns the callers that are free
// to send it.
func (l *ledger) beginLookups(now time.Time) (callers []string) {
	for name, c := range l.clients {
		if c.kind != kindCaller {
			continue
		}
		l.lookups.Of++
		if c.lookupSent.IsZero() {
			c.lookupSent = now
			callers = append(callers, name)
		}
	}
	return callers
}

// record applies a line of a driver's output. It ignores the clients of other services.
func (l *ledger) record(now time.Time, event, name string, args []string) {
	c := l.clients[name]
	if c == nil || c.state != stateRunning {
		return
	}
	switch event {
	case "lookup":
		if now.Sub(c.lookupSent) <= requestDeadline {
			l.lookups.N++
		}
		c.lookupSent = time.Time{}
		return
	case "error":
		c.lookupSent = time.Time{}
	case "cache":
		l.account(now)
		c.list = args
	case "lost":
		c.lost = true
	}
	l.log.Info(event, "client", name, "detail", args)
}

// isExact reports whether every caller lists exactly the running instances.
func (l *ledger) isExact() bool {
	for _, c := range l.clients {
		if _, _, exact := l.rate(c.list); c.kind == kindCaller && !exact {
			return false
		}
	}
	return true
}

func (t totals) shares() shares {
	if t.callers == 0 {
		return shares{}
	}
	round := func(v float64) float64 { return math.Round(100*v) / 100 }
	return shares{round(t.elapsed), round(100 * t.reached / t.callers), round(100 * t.listed / t.callers)}
}

// result covers the time until the last change. Begin phaseUnmeasured first.
func (l *ledger) result() serviceResult {
	r := serviceResult{
		During: l.totals[phaseDuring].shares(), After: l.totals[phaseAfter].shares(),
		FailedLookups: count{l.lookups.Of - l.lookups.N, l.lookups.Of},
		ExactMillis:   max(0, l.lastWrong.Sub(l.lastEvent)).Milliseconds(), Converged: l.isExact(),
	}
	for _, c := range l.clients {
		if c.kind == kindCandidate {
			r.LostCandidates.add(c.lost)
		} else {
			r.LostSessions.add(c.lost)
		}
	}
	return r
}
