// Package outlier temporarily ejects instances from load balancing when requests to them fail. It
// serves discovery.Transport and the gRPC balancer.
//
// An instance is ejected if a connection to it fails, or if a request times out while the instance
// responds to no other request. When the ejection expires, the instance receives one trial request.
// A response returns it to full service, and another timeout ejects it for longer.
//
// A failure need not be the instance's fault. A stall of a shared database ejects all instances,
// and the first one to respond would then get every request. Therefore, an ejected instance still
// gets a request if its replacement is at least as busy and has done no better; see
// host.keepsRequest. It is also used if there is no replacement. TestSimulatedCases compares this
// rule with the alternatives.
package outlier

import (
	"maps"
	"sync"
	"time"
)

const (
	// refusedEjection is how long a host that refuses connections is avoided. It is short because
	// a refused request fails over without an error for the caller.
	refusedEjection = 5 * time.Second
	// timeoutEjection is how long a host is avoided after a timeout. Each failed trial request adds
	// the same time again, up to maxEjection.
	timeoutEjection = 10 * time.Second
	maxEjection     = 30 * time.Second
	// ejectionRetention is how long a host's record is kept after its last request or ejection.
	ejectionRetention = 5 * time.Minute
)

// Endpoint describes an instance to a [Tracker].
type Endpoint struct {
	Addr   string
	Since  time.Time // changes with a new registration, which lifts an ejection
	Weight float64   // positive
	Zone   string
}

// Tracker records the outcomes of one caller's requests to a service. The zero value is ready to
// use, and it is safe for concurrent use.
type Tracker struct {
	mu    sync.Mutex
	hosts map[string]*host // by Endpoint.Addr; only recently used hosts
	swept time.Time        // when unused hosts were last deleted
	// begun counts the requests, and so numbers them from 1. The numbers order requests and
	// responses even if the clock has not advanced between them.
	begun    uint64
	answered uint64 // the highest number of a request that got a response
}

// host is the state of one address. It is guarded by Tracker.mu.
type host struct {
	addr     string
	since    time.Time // the latest Endpoint.Since
	used     time.Time // when the latest request ended
	inFlight int
	waiting  int    // the requests in flight that are not endless
	tried    uint64 // number of the latest request
	// responded is the number of the latest request after whose start the host is known to have
	// responded, to that request or another.
	responded uint64
	failed    uint64    // number of the request that caused the ejection
	timeouts  int       // consecutive ejections caused by timeouts
	until     time.Time // end of the ejection; zero if the host is in full service
	cause     fault     // of the latest failure
	failing   bool      // the latest conclusive outcome was a failure
	// singledOut is set if, since the host's last response, one of its requests has failed while
	// a later request got a response.
	singledOut bool
	// lastFault holds the value of Tracker.begun when the host last had each fault. An ejected host
	// has its fault until it responds.
	lastFault [faultKinds]uint64
}

// fault is a kind of failure.
type fault uint8

const (
	noResponse fault = iota
	noConnection
	faultKinds
)

// Remove discards the state of an address whose instance has left the service. The outcomes of its
// requests in flight are ignored.
func (t *Tracker) Remove(addr string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.hosts, addr)
}

// isEjected reports whether requests should avoid e. The caller must hold t.mu.
func (t *Tracker) isEjected(e Endpoint, now time.Time) bool {
	h := t.hosts[e.Addr]
	return h != nil && now.Before(h.until) && h.since.Equal(e.Since)
}

// begin starts tracking a request to e. The caller must hold t.mu.
func (t *Tracker) begin(e Endpoint, now time.Time, endless bool) *Attempt {
	h := t.hosts[e.Addr]
	if h == nil {
		if t.hosts == nil {
			t.hosts = make(map[string]*host)
		}
		h = &host{addr: e.Addr, since: e.Since}
		t.hosts[e.Addr] = h
	}
	if !h.since.Equal(e.Since) {
		h.since = e.Since
		h.recordResponse(t.begun) // earlier requests went to the previous registration
	}
	t.begun++
	h.inFlight++
	if !endless {
		h.waiting++
	}
	h.tried = t.begun
	a := &Attempt{tracker: t, host: h, number: t.begun, start: now, endless: endless}
	if !endless && !h.until.IsZero() && !now.Before(h.until) {
		h.until = now.Add(maxEjection) // exclude other requests until the trial has a result
		a.trial = h.until
	}
	return a
}

// finish records the outcome of a request, which may eject its host or return it to service.
func (t *Tracker) finish(a *Attempt, result outcome) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h, now := a.host, time.Now()
	trial := !a.trial.IsZero() && a.trial.Equal(h.until)
	switch result {
	case responded, respondedEarlier:
		t.recordSuccess(a, result)
	case refused, connectTimedOut, timedOut:
		t.recordFailure(a, result, trial, now)
	}
	if trial && a.trial.Equal(h.until) && h.failed != a.number {
		h.until = now // the trial was inconclusive, so the next request repeats it
	}

	h.used = now
	h.inFlight--
	if !a.endless {
		h.waiting--
	}
	if now.Sub(t.swept) > ejectionRetention {
		t.swept = now
		cutoff := now.Add(-ejectionRetention)
		maps.DeleteFunc(t.hosts, func(_ string, h *host) bool {
			return h.inFlight == 0 && h.used.Before(cutoff) && h.until.Before(cutoff)
		})
	}
}

// recordSuccess handles a request that got a response. The caller must hold t.mu.
func (t *Tracker) recordSuccess(a *Attempt, result outcome) {
	h := a.host
	h.failing = false
	t.answered = max(t.answered, a.number)
	if !h.until.IsZero() {
		h.lastFault[h.cause] = t.begun
	}
	if result == responded {
		h.recordResponse(t.begun)
	} else {
		h.recordResponse(a.number)
	}
}

// recordFailure handles a request that timed out or could not connect. The caller must hold t.mu.
func (t *Tracker) recordFailure(a *Attempt, result outcome, trial bool, now time.Time) {
	h := a.host
	cause := noConnection
	if result == timedOut {
		cause = noResponse
	}

	// At a host that has responded meanwhile, only consecutive slow requests show an overload. A
	// timeout while connecting may just have been a wait for a pooled connection.
	responsive := result != refused && h.responded >= a.number
	slow := responsive && cause == noResponse
	if !responsive || slow && h.failing {
		h.lastFault[cause] = t.begun
	}
	h.failing = true
	if slow {
		return
	}

	// The timeout of an older request does not show that the host accepts connections again.
	if cause == noConnection || a.number > h.failed {
		h.cause = cause
	}
	h.singledOut = h.singledOut || t.answered > a.number
	switch {
	case result == refused:
		h.failed, h.until = a.number, now.Add(refusedEjection)
	case trial || h.until.IsZero(): // other timeouts do not extend an ejection
		h.timeouts++
		h.failed, h.until = a.number, now.Add(min(time.Duration(h.timeouts)*timeoutEjection, maxEjection))
	}
}

// recordResponse notes that the host has responded since the start of the given request. That lifts
// an ejection, unless the response may be older than the request that caused it.
func (h *host) recordResponse(request uint64) {
	h.responded = max(h.responded, request)
	if request >= h.failed {
		h.until, h.timeouts = time.Time{}, 0
		h.singledOut = false
	}
}
