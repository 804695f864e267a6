package discoverydns

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"time"

	"github.com/strata-coord/strata/internal/resolver"
)

const (
	// hostRefreshAge is the age at which a host's cached addresses are refreshed in the background.
	hostRefreshAge = 5 * time.Second
	// hostStaleAge is the age at which a host's cached addresses are too old to use right away, so
	// that queries wait for the refresh.
	hostStaleAge = 30 * time.Second
	// hostWait is how long queries wait for a lookup, counted from the first query that needs it.
	hostWait = time.Second
)

// hostCache resolves the host names of instances on demand. It is safe for concurrent use.
type hostCache struct {
	resolve resolver.LookupFunc
	logger  *slog.Logger
	names   *resolver.Resolver
}

func newHostCache(logger *slog.Logger) *hostCache {
	c := &hostCache{resolve: resolver.System, logger: logger}
	c.names = resolver.New(c.resolveAndLog)
	return c
}

// close cancels all lookups and waits for them.
func (c *hostCache) close() { c.names.Close() }

// resolveAndLog performs one lookup, and logs the first of consecutive failures.
func (c *hostCache) resolveAndLog(ctx context.Context, host string) ([]string, error) {
	last := c.names.Peek(host)
	wasFailing := last.Err != nil && !last.Finished.IsZero()
	ips, err := c.resolve(ctx, host)
	if err != nil && !wasFailing && !errors.Is(ctx.Err(), context.Canceled) {
		c.logger.Warn("cannot resolve the host name of an instance", "host", host, "err", err)
	}
	return ips, err
}

// lookup returns the known addresses of hosts. It waits up to hostWait for missing and stale
// results, so an unresponsive name server delays a service only briefly.
func (c *hostCache) lookup(ctx context.Context, hosts []string) hostAddrs {
	var pending []<-chan struct{}
	var started time.Time // when the latest of them started
	for _, host := range hosts {
		s := c.names.Refresh(host, hostRefreshAge)
		if s.Done != nil && s.Started.Sub(s.Finished) >= hostStaleAge {
			pending = append(pending, s.Done)
			if s.Started.After(started) {
				started = s.Started
			}
		}
	}
	ctx, cancel := context.WithDeadline(ctx, started.Add(hostWait))
	defer cancel()
	for _, done := range pending {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	found := make(hostAddrs, len(hosts))
	for _, host := range hosts {
		var addrs []netip.Addr
		for _, text := range c.names.Peek(host).IPs {
			ip, err := netip.ParseAddr(text)
			if ip = ip.Unmap().WithZone(""); err == nil && !ip.IsUnspecified() {
				addrs = append(addrs, ip)
			}
		}
		found[host] = addrs
	}
	return found
}
