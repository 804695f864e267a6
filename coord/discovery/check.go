package discovery

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/internal/simhook"
	"github.com/strata-coord/strata/tiers"
)

// Check is a health check for a registered instance. By default, the instance is registered only
// while it is healthy: it appears after the first successful probe and is deregistered after
// [Check.Failures] consecutive failures. If [Check.Mark] is set, it stays registered and its State
// reflects its health. The zero Check performs no checks, so the instance stays registered until
// the registration is closed.
//
// Probes never run concurrently. A probe that exceeds Timeout counts as failed, and no new probe
// starts until it returns. To dampen flapping, an instance that repeatedly fails soon after
// recovering needs up to 16 times as many successes to count as healthy again.
type Check struct {
	// Probe returns nil if the instance is healthy. Its context is canceled after Timeout. An error
	// that wraps ErrWarning means that the instance can serve requests but needs attention.
	Probe func(ctx context.Context) error
	// Every is the interval between the end of one probe and the start of the next. The default is
	// 5s. Each interval is randomly shortened by up to 10%, so that instances do not probe in
	// lockstep. Probes are more frequent until the first one succeeds.
	Every time.Duration
	// Timeout limits each probe. The default is the probe interval, but at least 1s. While a
	// registered instance is healthy and its last probe has passed, the default for its own check
	// is at least 10s, so that an instance that is only busy stays in service. Of consecutive
	// failing probes, only the first gets that long. Set Timeout to detect a hang sooner.
	Timeout time.Duration
	// Failures is the number of consecutive failures that make the instance unhealthy. The default
	// is 1.
	Failures int

	// Ask is an alternative to the Probe function that is passed the instance's address. Such a
	// check can also be run by the service's clients; see [Confirm].
	Ask func(ctx context.Context, addr string) error
	// Port selects the named port, from Instance.Ports, that the Ask function probes. If it is
	// empty, Instance.Addr is probed.
	Port string
	// Passes is the number of consecutive successes that make the instance healthy again. The
	// default is 1.
	Passes int
	// Mark keeps an unhealthy instance registered instead of removing it. Its state is [Starting]
	// before the first success and [Critical] afterwards. Clients that ignore states, such as
	// ZooKeeper clients, will still send it requests.
	//
	// If [Instance.Data] is set, the state is not stored, so an unhealthy instance stays ready for
	// all clients. Do not combine the two.
	Mark bool
	// TTL, if set, replaces probes with heartbeats. The instance is healthy while
	// [Registration.Heartbeat] reports success at least once per TTL.
	TTL time.Duration
}

// ErrWarning is wrapped by a probe's error to put the instance in the [Warning] state, in which it
// still receives requests.
var ErrWarning = errors.New("warning")

func (c *Check) setDefaults() {
	if c.Every <= 0 {
		c.Every = 5 * time.Second
	}
	c.Failures, c.Passes = max(c.Failures, 1), max(c.Passes, 1)
}

const (
	// minProbeTimeout is the lower bound of the default of Check.Timeout.
	minProbeTimeout = time.Second
	// minHealthyProbeTimeout replaces it for a healthy instance's own check, until a probe fails.
	// In a traffic spike, a probe waits as long as the requests do, and removing the instance would
	// overload the others.
	minHealthyProbeTimeout = 10 * time.Second
)

// timeout returns c.Timeout if it is set, and otherwise the probe interval, but at least floor.
func (c *Check) timeout(floor time.Duration) time.Duration {
	if c.Timeout > 0 {
		return c.Timeout
	}
	return max(c.Every, floor)
}

// none reports whether c is the zero Check, which performs no checks.
func (c *Check) none() bool { return c.Probe == nil && c.Ask == nil && c.TTL == 0 }

// probeContext returns the context for the probes of a check that runs at a node with the tier t.
// Its resolver lets lookups outlive a probe. In coordtest, it also selects the simulated network.
func probeContext(ctx context.Context, t tiers.Tier) (_ context.Context, closeResolver func()) {
	ctx, closeResolver = resolver.NewContext(ctx, resolver.System)
	if host := simhook.HostOf(t); host != nil {
		resolver.FromContext(ctx).Simulated = host.Dial
	}
	return ctx, closeResolver
}

// probeFor returns the function that probes the given instance.
func (c *Check) probeFor(i *Instance) func(context.Context) error {
	if c.Ask == nil {
		return c.Probe
	}
	addr := i.AddrOf(c.Port)
	return func(ctx context.Context) error {
		if addr == "" {
			return fmt.Errorf("check: the instance has no port %q: %w", c.Port,
				tiers.ErrBadArguments)
		}
		return c.Ask(ctx, addr)
	}
}

// HTTP returns a check that sends a GET request and passes on a 2xx status. Status 429 (Too Many
// Requests) is a warning. Redirects are not followed and count as failures. The request has the
// header "Accept: */*".
//
// url is normally a path, such as "/healthz", which is requested from the instance's own address.
// An absolute URL is requested as given.
func HTTP(url string, every time.Duration) Check {
	if strings.HasPrefix(url, "/") {
		return HTTPWithHeader(url, nil, every)
	}
	return Check{Every: every, Probe: func(ctx context.Context) error {
		return get(ctx, url, nil, nil)
	}}
}

// HTTPWithHeader is like [HTTP] for a path, and sends header with each request. A Host header
// selects the virtual host; the connection still goes to the instance's address.
func HTTPWithHeader(path string, header http.Header, every time.Duration) Check {
	return pathCheck("http", path, nil, canonicalHeader(header), every)
}

// HTTPS returns a health check that requests path from the instance's address over TLS at the given
// interval, and judges the response as [HTTP] does. The instance's certificate must be valid for
// config.ServerName, which is also sent as SNI and as the Host header. If ServerName is empty, the
// host of the instance's address is used. A nil config trusts the system's CAs.
func HTTPS(path string, config *tls.Config, every time.Duration) Check {
	return HTTPSWithHeader(path, config, nil, every)
}

// HTTPSWithHeader is like [HTTPS], and sends header with each request. If only one of the Host
// header and config.ServerName is set, it is the default for the other.
func HTTPSWithHeader(
	path string, config *tls.Config, header http.Header, every time.Duration,
) Check {
	header = canonicalHeader(header)
	if config = config.Clone(); config == nil {
		config = new(tls.Config)
	}
	switch host := header.Get("Host"); {
	case config.ServerName == "":
		config.ServerName = (&url.URL{Host: host}).Hostname()
	case host == "" && net.ParseIP(config.ServerName) == nil:
		header.Set("Host", config.ServerName)
	}
	return pathCheck("https", path, config, header, every)
}

// canonicalHeader returns a non-nil copy of header with canonical keys.
func canonicalHeader(header http.Header) http.Header {
	canonical := make(http.Header, len(header))
	for name, values := range header {
		for _, value := range values {
			canonical.Add(name, value)
		}
	}
	return canonical
}

// pathCheck returns a check that requests path from the instance's address.
func pathCheck(
	scheme, path string, config *tls.Config, header http.Header, every time.Duration,
) Check {
	return Check{Every: every, Ask: func(ctx context.Context, addr string) error {
		if !strings.HasPrefix(path, "/") {
			return fmt.Errorf("check: the path %q does not begin with a slash: %w", path,
				tiers.ErrBadArguments)
		}
		return get(ctx, scheme+"://"+addr+path, config.Clone(), header)
	}}
}

// maxResponseBytes limits how much of a check's response is read, and maxExcerptBytes limits how
// much of it is quoted in an error.
const (
	maxResponseBytes = 64 << 10
	maxExcerptBytes  = 120
)

func get(ctx context.Context, url string, config *tls.Config, header http.Header) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return fmt.Errorf("check: %w", err)
	}
	request.Header.Set("Accept", "*/*") // some frameworks refuse a request without this header
	maps.Copy(request.Header, header)
	if host := header.Get("Host"); host != "" {
		request.Host = host // net/http ignores Host in Request.Header
	}
	if user := request.URL.User; user != nil {
		// Unlike http.Client, a Transport ignores these credentials. Errors must omit the password,
		// because they are published in Instance.Why.
		password, _ := user.Password()
		request.SetBasicAuth(user.Username(), password)
		url = request.URL.Redacted()
	}

	// Use a new connection for each probe, which verifies that the instance accepts connections and
	// leaves nothing open between probes. Do not use a proxy, which could respond in place of the
	// instance.
	transport := &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: config,
		DialContext: new(resolver.Dialer).DialContext, ForceAttemptHTTP2: config == nil,
	}
	defer transport.CloseIdleConnections() // cancels a dial, which would outlive the request
	response, err := transport.RoundTrip(request)
	if err != nil {
		return fmt.Errorf("check %s: %w", url, err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	switch {
	case err != nil:
		return fmt.Errorf("check %s: %w", url, err)
	case response.StatusCode == http.StatusTooManyRequests:
		return fmt.Errorf("check %s: %w: status %s: %s", url, ErrWarning, response.Status,
			short(string(body), maxExcerptBytes))
	case response.StatusCode/100 != 2:
		return fmt.Errorf("check %s: status %s: %s", url, response.Status,
			short(string(body), maxExcerptBytes))
	}
	return nil
}

// TCP returns a check that opens a TCP connection to addr. If addr is empty, it connects to the
// instance's own address.
func TCP(addr string, every time.Duration) Check {
	if addr == "" {
		return Check{Every: every, Ask: connect}
	}
	return Check{Every: every, Probe: func(ctx context.Context) error { return connect(ctx, addr) }}
}

func connect(ctx context.Context, addr string) error {
	conn, err := new(resolver.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return fmt.Errorf("check: %w", err)
	}
	return conn.Close()
}

// TLS returns a check that completes a TLS handshake with the instance and verifies its
// certificate. config may be nil; see [HTTPS].
func TLS(config *tls.Config, every time.Duration) Check {
	return Check{Every: every, Ask: func(ctx context.Context, addr string) error {
		conn, err := new(resolver.Dialer).DialContext(ctx, "tcp", addr)
		if err != nil {
			return fmt.Errorf("check: %w", err)
		}
		c := cmp.Or(config.Clone(), new(tls.Config))
		if c.ServerName == "" {
			c.ServerName, _, _ = net.SplitHostPort(addr) // the dial has validated it
		}
		secure := tls.Client(conn, c)
		if err := secure.HandshakeContext(ctx); err != nil {
			conn.Close()
			return fmt.Errorf("check: %w", err)
		}
		return secure.Close()
	}}
}

// Heartbeat returns a check for an instance that reports its own health, by calling
// [Registration.Heartbeat] at least once per ttl.
func Heartbeat(ttl time.Duration) Check { return Check{TTL: ttl} }
