package discovery

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/strata-coord/strata/coord/discovery/internal/outlier"
	"github.com/strata-coord/strata/internal/roundtrip"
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
// A request fails over to another instance if the connection cannot be established, which includes
// the TLS handshake. An idempotent request (GET, HEAD, OPTIONS, TRACE, or any with an
// Idempotency-Key header) also fails over if the connection breaks before the response, or if its
// instance fails its check or disappears. Once Base has read from a request's body, failover
// requires http.Request.GetBody, which http.NewRequest sets for in-memory bodies. Requests to a
// draining instance run to completion, as do those to one that stops [Matching]. If Base itself
// retries a request and cannot connect, Transport trusts that the retry was safe.
//
// For https://api/, an instance at an IP address needs a certificate for the name "api", unless
// Base sets a ServerName or VerifyAddress is set. An instance at a host name needs one for that
// host. To verify the service's name, Transport uses a clone of Base with its own connections,
// which belong to the Watcher. [Transport.CloseIdleConnections] closes them, but that method of
// Base does not. Base must then be an *http.Transport without DialTLSContext or an https:// proxy,
// or a shard or fence transport with such a Base. Otherwise the request fails unsent.
//
// A clone is made on first use, and has only the exported fields of the http.Transport. It lacks
// whatever RegisterProtocol or http2.ConfigureTransports has added, and always uses the HTTP/2
// implementation of net/http. Configure that with http.Transport.HTTP2.
//
// With TLS 1.3, an instance rejects the caller's certificate only after the request has been sent.
// That counts as a failed connection, but only an idempotent request fails over.
//
// An instance is ejected for 5 seconds if a connection to it fails. It is ejected for 10 to 30
// seconds if connecting times out, or if a request times out while the instance responds to no
// other request. It then receives one trial request. Timeouts come from the request's deadline,
// http.Client.Timeout or Base: Transport sets none. A canceled request never ejects an instance.
//
// An ejected instance still gets a request if its replacement is at least as busy and has done no
// better, as after a stall of all instances, or if there is no replacement.
//
// Its methods may be called concurrently.
//
// The errors of an HTTP proxy, such as status 502, are not retried at another instance. If Base is
// a wrapper around an *http.Transport, its proxy settings are not visible, so Transport assumes
// HTTP_PROXY and NO_PROXY. To use other settings, put the wrapper around Transport instead.
type Transport struct {
	// Service provides the instances. It must stay open while the Transport is in use.
	Service *Watcher
	// Host is the URL host that refers to the service. It defaults to the last element of the
	// service's path. Requests to other hosts are passed to Base unchanged.
	Host string
	// Port names the HTTP port in Instance.Ports. Instances without it are skipped. If empty,
	// Instance.Addr is used.
	Port string
	// Base sends the requests to the chosen instances. If it is nil, the Watcher uses a clone of
	// http.DefaultTransport that keeps more idle connections. It uses http.DefaultTransport itself
	// while half of the process's file descriptors are in use, or if the application has changed
	// that transport's type, MaxIdleConns, MaxConnsPerHost or Protocols.
	//
	// Through an HTTP proxy, the Host header is the instance's address.
	Base http.RoundTripper
	// VerifyAddress leaves the verification of certificates to Base, which by default verifies the
	// instance's address. Set it if the certificates name only IP addresses. Any server with a
	// trusted certificate for a reused address can then receive the service's requests.
	VerifyAddress bool

	nestable
	outliers outlier.Tracker
}

// nestable lets an outer transport verify a service's name through this one.
type nestable = roundtrip.Nestable

// maxTries limits the attempts for one request.
const maxTries = 5

// errLeft is the cause with which a request is canceled when its instance leaves the service.
var errLeft = errors.New("the instance left the service or failed its health check")

// RoundTrip implements http.RoundTripper.
func (t *Transport) RoundTrip(request *http.Request) (*http.Response, error) {
	host := t.Host
	if host == "" {
		_, host = tiers.SplitPath(t.Service.dir)
	}
	if !strings.EqualFold(request.URL.Hostname(), host) {
		return roundtrip.Forward(t.Base, request)
	}
	call := roundtrip.NewCall(t.Base, request)
	defer call.Close()
	ctx := request.Context()
	var tried []string
	for {
		i, attempt, err := t.beginAttempt(tried)
		if err != nil {
			return nil, err
		}
		send := roundtrip.Attempt{
			Addr: i.AddrOf(t.Port), Pools: &t.Service.pools, VerifyName: !t.VerifyAddress,
		}
		if call.Replayable() {
			send.Guard = func(cancel context.CancelCauseFunc) func() { return t.guard(i, cancel) }
		}
		response, err := call.Send(send)
		if err == nil {
			attempt.Responded()
			return response, nil
		}
		if call.FailedToConnect() || call.MaybeRejected() && !attempt.HostHasWorked() {
			attempt.FailedToConnect(ctx, err)
		} else {
			attempt.Unanswered(ctx, err)
		}
		tried = append(tried, i.Addr)
		if !call.CanRetry() || len(tried) == maxTries || ctx.Err() != nil || outlier.DeadlinePassed(ctx) {
			return nil, fmt.Errorf("call %s at %s: %w", t.Service.dir, i.Addr, err)
		}
	}
}

// guard calls cancel if the instance leaves the service before stop is called.
func (t *Transport) guard(i *Instance, cancel context.CancelCauseFunc) (stop func()) {
	stopFailover := context.AfterFunc(t.Service.instanceContext(i), func() { cancel(errLeft) })
	return func() {
		if !stopFailover() {
			cancel(errLeft) // the function above may not have run yet
		}
	}
}

// beginAttempt chooses the instance for the next attempt of a request. It prefers instances that
// this request has not tried and, among those, instances that are not ejected for recent failures.
func (t *Transport) beginAttempt(tried []string) (*Instance, *outlier.Attempt, error) {
	set := t.Service.Set()
	if set.ready.count == 0 {
		err := set.choice.none
		if set.Err() != nil {
			err = fmt.Errorf("%w: %w", err, set.Err())
		}
		return nil, nil, err
	}
	hasPort := func(i *Instance) bool { return i.AddrOf(t.Port) != "" }
	untried := func(i *Instance) bool { return hasPort(i) && !slices.Contains(tried, i.Addr) }
	for _, accept := range []func(*Instance) bool{untried, hasPort} {
		if i, attempt := outlier.Pick(&t.outliers, set, endpointOf, accept, false); i != nil {
			return i, attempt, nil
		}
	}
	return nil, nil, fmt.Errorf("call %s: no ready instance has an address for port %q: %w",
		t.Service.dir, t.Port, ErrNoInstance)
}

func endpointOf(i *Instance) outlier.Endpoint {
	return outlier.Endpoint{Addr: i.Addr, Since: i.Since, Weight: i.Weight, Zone: i.Zone}
}

// CloseIdleConnections closes the idle connections of Base and of the service.
func (t *Transport) CloseIdleConnections() {
	t.Service.pools.CloseIdleConnections()
	roundtrip.CloseIdleConnections(t.Base)
}
