package roundtrip

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/sys/descriptors"
)

// Pools holds the connections to a service's instances that the base transport cannot hold. The
// zero value is ready to use, and its methods may be called concurrently.
//
// http.DefaultTransport keeps 100 idle connections, and two per host. Requests rotate over the
// instances, so with more than 100 in all services, each connection is evicted before its next use.
// Without a base transport, a service therefore uses its own copy of the default one, with higher
// limits.
//
// All copies in the process share its descriptors. A service that opens a connection while half of
// them are in use closes the idle connections of its copies. It then uses the default transport,
// until it opens a connection while more are free.
//
// net/http verifies the host in the URL, which a transport has replaced with an instance's address.
// IP addresses are reused, so a certificate for one does not identify the service. net/http can
// verify another name only for a whole http.Transport, which shares its connections by address.
// Pools therefore keeps one copy of the base transport for each name. The copy has that ServerName
// and its own connections, so a connection never serves a name for which it was not verified.
//
// The transport that chooses the address records the name and its Pools in the request's
// destination. The innermost of the nested transports, whose base is not [Nestable], makes the
// copy. If it cannot, it fails the request.
type Pools struct {
	// scarceDials counts the consecutive connections that were opened while descriptors were scarce.
	scarceDials atomic.Int64

	mu     sync.Mutex // guards copies
	copies map[poolKey]*http.Transport
}

type poolKey struct {
	base       *http.Transport
	serverName string // empty for the copy of http.DefaultTransport
}

// maxPools limits the copies in one Pools, because a shard.Transport accepts any host in a URL, and
// an application may create a base transport for each request.
const maxPools = 64

// The limits on the idle connections of http.DefaultTransport, and of its copy.
const (
	standardMaxIdle = 100
	maxIdle         = 10_000
	maxIdlePerHost  = 256
)

// closeEvery is the number of new connections after which the copies close their idle ones again
// while descriptors stay scarce. The default transport cannot replace a copy that verifies a name,
// so this lets a small service reuse its connections even then.
const closeEvery = 16

// Nestable marks, by being embedded, a transport that sends all requests through this package.
type Nestable struct{}

func (Nestable) nestable() {}

// nestedTransport is a transport that embeds Nestable.
type nestedTransport interface{ nestable() }

var _ nestedTransport = Nestable{}

var errCannotVerify = errors.New("cannot verify the service's name in the instance's certificate")

func cannotVerify(name, cause string) error {
	return fmt.Errorf("request to https://%s: %w, because %s; to leave the verification to Base, set the Transport's VerifyAddress",
		name, errCannotVerify, cause)
}

// send passes r to base, which may be nil, or to the copy of base that r's service needs.
func send(base http.RoundTripper, r *http.Request) (*http.Response, error) {
	d, _ := destinationOf(r)
	if base == nil {
		base = d.pools.defaultTransport(r.URL.Scheme)
	}
	_, nested := base.(nestedTransport)
	if nested || d.serverName == "" || r.URL.Scheme != "https" || !isIP(r.URL.Hostname()) {
		return base.RoundTrip(r)
	}
	verifying, err := d.pools.transportFor(base, d.serverName)
	if err != nil {
		if r.Body != nil {
			_ = r.Body.Close() // as a RoundTripper must
		}
		return nil, err
	}

	response, err := verifying.RoundTrip(r)
	if _, mismatch := errors.AsType[x509.HostnameError](err); mismatch && verifying != base {
		err = fmt.Errorf("%w; if this is an instance of the service, add the name %q to its certificate, or set the Transport's VerifyAddress", err, d.serverName)
	}
	return response, err
}

func isIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

// checkDescriptors is called when a request has opened a connection.
func (p *Pools) checkDescriptors() {
	if !descriptors.Scarce() {
		p.scarceDials.Store(0)
	} else if p.scarceDials.Add(1)%closeEvery == 1 {
		p.CloseIdleConnections()
	}
}

// defaultTransport returns the transport that replaces a nil base. That is a copy of
// http.DefaultTransport, except in these cases:
//
//   - Descriptors are scarce.
//   - The application has changed that transport's type, MaxIdleConns or MaxConnsPerHost.
//   - It has set Protocols, as http2.ConfigureTransports does, whose settings a copy would lack.
//   - The scheme is one that RegisterProtocol has added, which a copy would also lack.
func (p *Pools) defaultTransport(scheme string) http.RoundTripper {
	if p == nil || p.scarceDials.Load() > 0 || scheme != "http" && scheme != "https" {
		return http.DefaultTransport
	}
	base, ok := http.DefaultTransport.(*http.Transport)
	if ok && base.MaxIdleConns == standardMaxIdle && base.MaxConnsPerHost == 0 && base.Protocols == nil {
		if t, err := p.transportFor(base, ""); err == nil {
			return t
		}
	}
	return http.DefaultTransport
}

// transportFor returns the transport that sends the requests for a service in place of base.
func (p *Pools) transportFor(base http.RoundTripper, serverName string) (*http.Transport, error) {
	standard, ok := base.(*http.Transport)
	if !ok {
		return nil, cannotVerify(serverName, fmt.Sprintf("Base is a %T: make it an *http.Transport, and put any wrapper around the Transport", base))
	}

	p.mu.Lock()
	key := poolKey{standard, serverName}
	if t := p.copies[key]; t != nil {
		p.mu.Unlock()
		return t, nil
	}
	t, err := copyTransport(standard, serverName)
	var evicted *http.Transport
	if err == nil {
		evicted = p.add(key, t)
	}
	p.mu.Unlock()

	if evicted != nil {
		evicted.CloseIdleConnections() // writes to the connections, so p.mu must not be held
	}
	return t, err
}

// add stores a copy. If p is full, it evicts and returns a random one. The caller holds p.mu.
func (p *Pools) add(key poolKey, t *http.Transport) (evicted *http.Transport) {
	if p.copies == nil {
		p.copies = make(map[poolKey]*http.Transport)
	}
	if len(p.copies) == maxPools {
		for other, t := range p.copies {
			evicted = t
			delete(p.copies, other)
			break
		}
	}
	p.copies[key] = t
	return evicted
}

// copyTransport returns a copy of base that shares no connections with it. If serverName is empty,
// the copy keeps more idle connections. Otherwise it verifies that name, or is base itself if that
// has a ServerName.
func copyTransport(base *http.Transport, serverName string) (*http.Transport, error) {
	t := base.Clone() // first, because it waits until base has finished writing its own fields
	t.TLSClientConfig = cmp.Or(t.TLSClientConfig, new(tls.Config))
	switch {
	case serverName == "":
		t.MaxIdleConns = maxIdle
		t.MaxIdleConnsPerHost = cmp.Or(t.MaxIdleConnsPerHost, maxIdlePerHost)
	case t.TLSClientConfig.ServerName != "":
		return base, nil
	case t.DialTLSContext != nil || t.DialTLS != nil: //nolint:staticcheck // net/http still calls it
		return nil, cannotVerify(serverName, "Base makes its own TLS connections: use DialContext and TLSClientConfig instead of DialTLSContext")
	default:
		t.TLSClientConfig.ServerName = serverName
	}

	// Let net/http set up HTTP/2 anew. A copied hook could lead to the connections of base, which
	// were verified for other names. Without a hook, the copy would offer the protocol but be unable
	// to use it.
	if base.TLSNextProto["h2"] != nil {
		t.TLSNextProto, t.ForceAttemptHTTP2 = nil, true
	}

	if choose := t.Proxy; choose != nil && serverName != "" {
		t.Proxy = func(r *http.Request) (*url.URL, error) {
			proxy, err := choose(r)
			if proxy != nil && proxy.Scheme == "https" {
				return nil, cannotVerify(serverName, "Base connects to its proxy over TLS, and would require that name of the proxy too")
			}
			return proxy, err
		}
	}
	return t, nil
}

// CloseIdleConnections closes the idle connections of all copies.
func (p *Pools) CloseIdleConnections() {
	p.mu.Lock()
	copies := maps.Clone(p.copies)
	p.mu.Unlock()
	for key, t := range copies {
		if t != key.base {
			t.CloseIdleConnections()
		}
	}
}
