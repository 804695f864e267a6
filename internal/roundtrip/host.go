package roundtrip

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"strings"
)

// destination records in a request's context that its URL was changed to addr, so that a nested
// transport, which is closer to the network, can choose the Host header again and verify the
// service's name.
type destination struct {
	addr, host string
	serverName string // the name that pools verifies; empty if the base transport decides
	pools      *Pools
}

type destinationKey struct{}

// destinationOf returns the destination that a transport has given to r, if there is one.
func destinationOf(r *http.Request) (destination, bool) {
	if d, ok := r.Context().Value(destinationKey{}).(destination); ok && d.addr == r.URL.Host {
		return d, true
	}
	return destination{}, false
}

// serviceHost returns the Host header that r had before any transport changed it.
func serviceHost(r *http.Request) (host string, readdressed bool) {
	if d, ok := destinationOf(r); ok && (r.Host == d.addr || r.Host == d.host) {
		return d.host, true
	}
	return cmp.Or(r.Host, r.URL.Host), false
}

// serviceName returns the name that r's URL had before any transport changed it. It returns "" if
// that was an IP address, or if an outer transport leaves the verification to its base.
func serviceName(r *http.Request) string {
	if d, ok := destinationOf(r); ok {
		return d.serverName
	}
	if name := r.URL.Hostname(); !isIP(name) {
		return name
	}
	return ""
}

// address directs r, which it may modify, to a.Addr. If that is empty, the destination is
// unchanged.
func address(base http.RoundTripper, r *http.Request, a Attempt) *http.Request {
	host, readdressed := serviceHost(r)
	if a.Addr != "" {
		d := destination{addr: a.Addr, host: host, pools: a.Pools}
		if a.VerifyName {
			d.serverName = serviceName(r)
		}
		r = r.WithContext(context.WithValue(r.Context(), destinationKey{}, d))
		r.URL.Host = a.Addr
	} else if !readdressed {
		return r
	}
	r.Host = host
	if proxyRoutesByHost(base, r) {
		r.Host = r.URL.Host
	}
	return r
}

// proxyRoutesByHost reports whether base sends r to a forward proxy without a tunnel, in which case
// net/http requests r.Host from the proxy instead of the host in the URL. A transport of an unknown
// type is assumed to use the environment's proxy, as http.DefaultTransport does.
func proxyRoutesByHost(base http.RoundTripper, r *http.Request) bool {
	choose := http.ProxyFromEnvironment
	if t, ok := Base(base).(*http.Transport); ok {
		choose = t.Proxy
	}
	if choose == nil || r.URL.Scheme != "http" {
		return false
	}
	proxy, err := choose(r) // base reports the error
	return err == nil && proxy != nil && !strings.HasPrefix(proxy.Scheme, "socks")
}

// restoreLocation puts the service's name back into a redirect that a server has built from a Host
// header that was changed for a proxy. Otherwise the redirected request would not be routed.
func restoreLocation(sent *http.Request, response *http.Response) {
	host, readdressed := serviceHost(sent)
	if !readdressed || sent.Host == host {
		return
	}
	if to, err := url.Parse(response.Header.Get("Location")); err == nil && to.Host == sent.Host {
		to.Host = host
		response.Header.Set("Location", to.String())
	}
}

// Forward sends a request that the transport does not apply to, unchanged.
func Forward(base http.RoundTripper, r *http.Request) (*http.Response, error) {
	if _, readdressed := serviceHost(r); !readdressed {
		return send(base, r)
	}
	r = address(base, r.WithContext(r.Context()), Attempt{})
	response, err := send(base, r)
	if err == nil {
		restoreLocation(r, response)
	}
	return response, err
}

// RedirectedAway reports whether r follows a redirect to a host that the client's original request
// named neither in its URL nor in its Host header.
func RedirectedAway(r *http.Request) bool {
	first := r
	for first.Response != nil && first.Response.Request != nil {
		first = first.Response.Request
	}
	if first == r {
		return false
	}
	host, _ := serviceHost(r)
	host = canonicalHost(r.URL.Scheme, host)
	return host != canonicalHost(first.URL.Scheme, first.URL.Host) &&
		host != canonicalHost(first.URL.Scheme, first.Host)
}

// canonicalHost returns host in lower case and without the scheme's default port.
func canonicalHost(scheme, host string) string {
	port := ":80"
	if scheme == "https" {
		port = ":443"
	}
	return strings.ToLower(strings.TrimSuffix(host, port))
}
