package discovery

import (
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

	"github.com/strata-coord/strata/tiers"
)

// Check is how a registration learns whether its instance is well. The instance is registered only
// while it is: it appears after the first probe that succeeds and disappears after Failures probes
// in a row that fail. With Mark, it stays registered, and its State says how it is. The zero Check
// is none: registered until closed.
//
// Probes come one at a time. One that does not return after its Timeout has failed, and no other is
// begun before it returns. An instance that fails again and again soon after it was well needs more
// and more successes before it counts as well: up to 16 times as many.
type Check struct {
	// Probe returns nil when the instance is well. Its context ends after Timeout. An error that
	// wraps ErrWarning says that the instance takes calls, and needs somebody to look after it.
	Probe func(ctx context.Context) error
	// Every is the time from the end of a probe to the next. Default 5s. Shorter finds out sooner
	// and asks more of the instance. Probes of many instances don't stay in step: each comes up to
	// a tenth sooner. Until the first one succeeds, they come sooner.
	Every time.Duration
	// Timeout bounds a probe. Default Every, at least 1s.
	Timeout time.Duration
	// Failures in a row make the instance ill. Default 1.
	Failures int

	// Ask is a Probe that gets the address to go to: the instance's own. It is for checks that
	// callers can make as well: see [Confirm].
	Ask func(ctx context.Context, addr string) error
	// Port has Ask go to this one of Instance.Ports. Empty: to Addr.
	Port string
	// Passes in a row make the instance well again. Default 1.
	Passes int
	// Mark leaves an ill instance registered: Starting before the first success, Critical later.
	// Callers that know no states, such as release 0.1.0 and clients of ZooKeeper, still call it.
	Mark bool
	// TTL is for instances that say themselves how they are: they are well while
	// [Registration.Heartbeat] is called at least that often. Then there are no probes.
	TTL time.Duration
}

// ErrWarning is for checks: see [Check.Probe].
var ErrWarning = errors.New("warning")

func (c *Check) setDefaults() {
	if c.Every <= 0 {
		c.Every = 5 * time.Second
	}
	if c.Timeout <= 0 {
		c.Timeout = max(c.Every, time.Second)
	}
	c.Failures, c.Passes = max(c.Failures, 1), max(c.Passes, 1)
}

// none tells that nothing is checked.
func (c *Check) none() bool { return c.Probe == nil && c.Ask == nil && c.TTL == 0 }

// of returns the probe of an instance.
func (c *Check) of(i *Instance) func(context.Context) error {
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

// HTTP checks that a GET is answered with a 2xx status; 429, too many requests, is a warning. url
// is a path, such as "/healthz", which is asked of the instance's own address. Redirects are not
// followed: they are answers other than 2xx.
//
// A whole URL works as in release 0.1.0, and is asked as it is.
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

// HTTPS is like [HTTP] for a path, over TLS. config.ServerName is the name to verify, and is sent
// as SNI and as the Host header. If it is empty, the host of the instance's address is used. A nil
// config trusts the system's CAs.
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

// maxAnswer bounds what is read of an answer, and maxSaid what is told of it.
const (
	maxAnswer = 64 << 10
	maxSaid   = 120
)

func get(ctx context.Context, url string, config *tls.Config, header http.Header) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return fmt.Errorf("check: %w", err)
	}
	maps.Copy(request.Header, header)
	if host := header.Get("Host"); host != "" {
		request.Host = host // net/http ignores Host in Request.Header
	}
	// A connection per probe: what is checked includes that the instance takes new ones, and
	// nothing stays open between probes. No proxy: it might answer in the instance's place.
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: config}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return fmt.Errorf("check %s: %w", url, err)
	}
	defer response.Body.Close()
	said, err := io.ReadAll(io.LimitReader(response.Body, maxAnswer))
	switch {
	case err != nil:
		return fmt.Errorf("check %s: %w", url, err)
	case response.StatusCode == http.StatusTooManyRequests:
		return fmt.Errorf("check %s: %w: answered %s: %s", url, ErrWarning, response.Status,
			short(string(said), maxSaid))
	case response.StatusCode/100 != 2:
		return fmt.Errorf("check %s: answered %s: %s", url, response.Status,
			short(string(said), maxSaid))
	}
	return nil
}

// TCP checks that the instance takes connections. addr is empty for its own address; any other is
// asked as it is, as in release 0.1.0.
func TCP(addr string, every time.Duration) Check {
	if addr == "" {
		return Check{Every: every, Ask: connect}
	}
	return Check{Every: every, Probe: func(ctx context.Context) error { return connect(ctx, addr) }}
}

func connect(ctx context.Context, addr string) error {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return fmt.Errorf("check: %w", err)
	}
	return conn.Close()
}

// TLS checks that the instance completes a handshake, with a certificate that is valid. config may
// be nil: see [HTTPS].
func TLS(config *tls.Config, every time.Duration) Check {
	return Check{Every: every, Ask: func(ctx context.Context, addr string) error {
		d := tls.Dialer{Config: config.Clone()}
		conn, err := d.DialContext(ctx, "tcp", addr)
		if err != nil {
			return fmt.Errorf("check: %w", err)
		}
		return conn.Close()
	}}
}

// Heartbeat is the check of an instance that says itself how it is, at least as often as ttl: see
// [Registration.Heartbeat].
func Heartbeat(ttl time.Duration) Check { return Check{TTL: ttl} }
