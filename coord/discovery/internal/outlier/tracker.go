// Package outlier temporarily ejects instances from load balancing when requests to them fail. It
// serves discovery.Transport and the gRPC balancer.
//
// An instance is ejected if it refuses a connection, or if a request times out while the instance
// responds to no other request. When the ejection expires, the instance receives one trial request.
// A response returns it to full service, and another timeout ejects it for longer. Ejected
// instances are still used if there is no other choice.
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
	// ejectionRetention is how long a host's failure record is kept after its ejection has expired,
	// if no request goes to the host.
	ejectionRetention = 5 * time.Minute
)

// Endpoint describes an instance to a [Tracker].
type Endpoint struct {
	Addr   string
	Since  time.Time // changes with a new registration, which lifts an ejection
	Weight float64   // positive
}

// Tracker records the outcomes of one caller's requests to a service. The zero value is ready to
// use, and it is safe for concurrent use.
type Tracker struct {
	mu    sync.Mutex
	hosts map[string]*host // by Endpoint.Addr; only hosts that are in use or ejected
	swept time.Time        // when expired ejections were last deleted
	// begun counts the requests, and so numbers them from 1. The numbers order requests and
	// responses even if the clock has not advanced between them.
	begun uint64
}

// host is the state of one address. It is guarded by Tracker.mu.
type host struct {
	addr     string
	since    time.Time // the latest Endpoint.Since
	inFlight int
	// responded is the number of the latest request after whose start the host is known to have
	// responded, to that request or another.
	responded uint64
	failed    uint64    // number of the request that caused the ejection
	timeouts  int       // consecutive ejections caused by timeouts
	until     time.Time // end of the ejection; zero if the host is in full service
}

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
	a := &Attempt{tracker: t, host: h, number: t.begun, start: now}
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
	switch {
	case result == responded:
		h.recordResponse(t.begun)
	case result == respondedEarlier:
		h.recordResponse(a.number)
	case result == refused:
		h.failed, h.until = a.number, now.Add(refusedEjection)
	// A timeout ejects the host, unless it has responded to another request meanwhile, which shows
	// that only this request was slow. Requests that were already in flight when the host was
	// ejected do not extend the ejection.
	case result == timedOut && h.responded < a.number && (trial || h.until.IsZero()):
		h.timeouts++
		h.failed, h.until = a.number, now.Add(min(time.Duration(h.timeouts)*timeoutEjection, maxEjection))
	case trial:
		h.until = now // the next request becomes the trial request
	}
	h.inFlight--
	if h.inFlight == 0 && h.until.IsZero() && t.hosts[h.addr] == h {
		delete(t.hosts, h.addr)
	}
	if now.Sub(t.swept) > ejectionRetention {
		t.swept = now
		maps.DeleteFunc(t.hosts, func(_ string, h *host) bool {
			return h.inFlight == 0 && now.Sub(h.until) > ejectionRetention
		})
	}
}

// recordResponse notes that the host has responded since the start of the given request. That lifts
// an ejection, unless the response may be older than the request that caused it.
func (h *host) recordResponse(request uint64) {
	h.responded = max(h.responded, request)
	if request >= h.failed {
		h.until, h.timeouts = time.Time{}, 0
	}
}
