package discovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// Transport is an http.RoundTripper that sends requests for a service to its instances:
//
//	client := http.Client{Transport: &discovery.Transport{Service: api}}
//	response, err := client.Get("http://api/v1/users") // for /services/api
//
// Requests go only to instances that [Watcher.Pick] can return. If there are none, RoundTrip fails
// immediately with [ErrNoInstance].
//
// A request fails over to another instance if the connection cannot be established. An idempotent
// request (GET, HEAD, OPTIONS, TRACE, or any with an Idempotency-Key header) also fails over if the
// connection breaks before the response, or if its instance fails its check or disappears. Failover
// of a request with a body requires http.Request.GetBody, which http.NewRequest sets. Requests to a
// draining instance run to completion.
//
// An instance is ejected for 5 seconds if it refuses a connection, and for 10 to 30 seconds if a
// request times out while the instance responds to no other request. It then receives one trial
// request. Timeouts come from the request's deadline, http.Client.Timeout or Base: Transport sets
// none. A canceled request never ejects an instance. If all instances are ejected, all are used.
//
// Its methods may be called concurrently.
type Transport struct {
	// Service provides the instances. It must stay open while the Transport is in use.
	Service *Watcher
	// Host is the URL host that refers to the service. It defaults to the last element of the
	// service's path. Requests to other hosts are passed to Base unchanged.
	Host string
	// Port names the HTTP port in Instance.Ports. Instances without it are skipped. If empty,
	// Instance.Addr is used.
	Port string
	// Base sends the requests to the chosen instances. If it is nil, http.DefaultTransport is used.
	// For HTTPS, set ServerName in its TLSClientConfig, unless the certificates are issued for the
	// instances' addresses.
	Base http.RoundTripper

	outliers outliers
}

const (
	// maxTries limits the attempts for one request. maxSeen limits the attempts that may have
	// reached an instance, because the request itself might be what crashes the instances.
	maxTries, maxSeen = 5, 2
	// maxPicks is how many load-balanced picks are tried for a suitable instance before all
	// instances are searched.
	maxPicks = 16
)

// errLeft is the cause with which a request is canceled when its instance leaves the service.
var errLeft = errors.New("the instance left the service or failed its health check")

// RoundTrip implements http.RoundTripper.
func (t *Transport) RoundTrip(request *http.Request) (*http.Response, error) {
	base := t.Base
	if base == nil {
		base = http.DefaultTransport
	}
	host := t.Host
	if host == "" {
		_, host = tiers.SplitPath(t.Service.dir)
	}
	if !strings.EqualFold(request.URL.Hostname(), host) {
		return base.RoundTrip(request)
	}
	body, seen := request.Body, 0
	var tried []string
	for {
		a, err := t.beginAttempt(tried)
		if err != nil {
			if body != nil {
				body.Close()
			}
			return nil, err
		}
		i := a.instance
		response, err := t.try(base, request, body, i)
		t.outliers.finish(a, classify(request.Context(), a.start, err))
		if err == nil {
			return response, nil
		}
		err = fmt.Errorf("call %s at %s: %w", t.Service.dir, i.Addr, err)
		if !isDialError(err) {
			if seen++; seen == maxSeen || !replayable(request) {
				return nil, err
			}
		}
		tried = append(tried, i.Addr)
		if len(tried) == maxTries || request.Context().Err() != nil ||
			deadlinePassed(request.Context()) {
			return nil, err
		}
		if body == nil || body == http.NoBody {
			continue
		}
		if request.GetBody == nil {
			return nil, err
		}
		again, failed := request.GetBody()
		if failed != nil {
			return nil, errors.Join(err, failed)
		}
		body = again
	}
}

// try sends the request to one instance.
func (t *Transport) try(
	base http.RoundTripper, request *http.Request, body io.ReadCloser, i *Instance,
) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(request.Context())
	stays := func() bool { return true }
	if replayable(request) {
		stays = context.AfterFunc(t.Service.stay(i), func() { cancel(errLeft) })
	}
	url := *request.URL
	url.Host = i.AddrOf(t.Port)
	sent := request.WithContext(ctx)
	sent.URL, sent.Body = &url, body
	if sent.Host == "" {
		sent.Host = request.URL.Host
	}
	response, err := base.RoundTrip(sent)
	// the request was canceled as the response arrived, so its body is unreadable
	if !stays() && err == nil {
		response.Body.Close()
		err = errLeft
	}
	if err != nil {
		if errors.Is(context.Cause(ctx), errLeft) {
			err = errLeft
		}
		cancel(nil)
		return nil, err
	}
	response.Request = request
	response.Body = ending(response.Body, func() { cancel(nil) })
	return response, nil
}

// replayable reports whether a request is safe to send twice, by the same rules as net/http.
func replayable(r *http.Request) bool {
	if r.Body != nil && r.Body != http.NoBody && r.GetBody == nil {
		return false
	}
	switch r.Method {
	case "", http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return true
	}
	return r.Header.Get("Idempotency-Key") != "" || r.Header.Get("X-Idempotency-Key") != ""
}

// beginAttempt chooses the instance for the next attempt of a request. It prefers instances that
// this request has not tried and, among those, instances that are not ejected for recent failures.
func (t *Transport) beginAttempt(tried []string) (*attempt, error) {
	set := t.Service.Set()
	first, err := set.Pick()
	if err != nil {
		if set.Err() != nil {
			err = fmt.Errorf("%w: %w", err, set.Err())
		}
		return nil, err
	}
	hasPort := func(i *Instance) bool { return i.AddrOf(t.Port) != "" }
	untried := func(i *Instance) bool { return hasPort(i) && !slices.Contains(tried, i.Addr) }
	a := t.outliers.begin(func(ejected func(*Instance) bool) *Instance {
		healthy := func(i *Instance) bool { return !ejected(i) && untried(i) }
		for _, accept := range []func(*Instance) bool{healthy, untried, hasPort} {
			if accept(first) {
				return first
			}
			if i := pickMatching(set, accept); i != nil {
				return i
			}
		}
		return nil
	})
	if a == nil {
		return nil, fmt.Errorf("call %s: no ready instance has an address for port %q: %w",
			t.Service.dir, t.Port, ErrNoInstance)
	}
	return a, nil
}

// pickMatching returns a ready instance that satisfies the given predicate, or nil if there is
// none.
func pickMatching(set *Set, accept func(*Instance) bool) *Instance {
	for range maxPicks {
		if i, err := set.Pick(); err == nil && accept(i) {
			return i
		}
	}
	// Load balancing may never pick a suitable instance, for example if it prefers a zone that is
	// down. Choose one at random, by weight.
	var chosen *Instance
	var total uint64
	for i := range set.Ready() {
		if !accept(i) {
			continue
		}
		if total += i.share(); rand.Uint64N(total) < i.share() {
			chosen = i
		}
	}
	return chosen
}

// CloseIdleConnections closes the idle connections of Base.
func (t *Transport) CloseIdleConnections() {
	if c, ok := t.Base.(interface{ CloseIdleConnections() }); ok {
		c.CloseIdleConnections()
	}
}

// closing wraps a response body and calls a function when the body is closed.
type closing struct {
	io.ReadCloser
	closed func()
}

func (c closing) Close() error {
	defer c.closed()
	return c.ReadCloser.Close()
}

// duplex is a writable response body, as returned for a protocol upgrade.
type duplex struct {
	closing
	io.Writer
}

func ending(body io.ReadCloser, closed func()) io.ReadCloser {
	c := closing{body, closed}
	if w, ok := body.(io.Writer); ok {
		return duplex{c, w}
	}
	return c
}
