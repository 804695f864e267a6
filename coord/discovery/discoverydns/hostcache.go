package discoverydns

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// hostRefreshAge is the age at which a host's cached addresses are refreshed in the background.
	hostRefreshAge = 5 * time.Second
	// hostStaleAge is the age at which a host's cached addresses are too old to use right away, so
	// that queries wait for the refresh.
	hostStaleAge = 30 * time.Second
	// hostEvictAge is the age at which a host's cached addresses are evicted. Hosts in use are
	// refreshed before they get this old.
	hostEvictAge = 10 * time.Minute
	// hostWait is how long queries wait for a lookup, counted from the first query that needs it.
	hostWait = time.Second
	// hostLookupTimeout limits one lookup.
	hostLookupTimeout = 5 * time.Second
	// maxHostLookups limits concurrent lookups.
	maxHostLookups = 32
	// maxHosts limits cached host names. Further names are not resolved.
	maxHosts = 20_000
)

// hostCache resolves host names on demand and caches the results. It is safe for concurrent use.
type hostCache struct {
	resolve func(ctx context.Context, network, host string) ([]netip.Addr, error)
	logger  *slog.Logger
	ctx     context.Context // canceled by close
	cancel  context.CancelFunc
	slots   chan struct{} // a semaphore for lookups
	work    sync.WaitGroup

	mu      sync.Mutex // guards the fields below and all entries
	entries map[string]*hostEntry
	swept   time.Time
}

type hostEntry struct {
	addrs     []netip.Addr
	failed    bool          // the last lookup failed
	checked   time.Time     // when the last lookup finished
	done      chan struct{} // closed when the lookup in flight finishes; nil if there is none
	waitUntil time.Time     // queries wait for done until this time
}

func newHostCache(logger *slog.Logger) *hostCache {
	c := &hostCache{
		resolve: net.DefaultResolver.LookupNetIP, logger: logger,
		slots: make(chan struct{}, maxHostLookups), entries: make(map[string]*hostEntry),
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// close cancels all lookups and waits for them.
func (c *hostCache) close() {
	c.mu.Lock()
	c.cancel() // under the lock, so that no lookup starts during Wait
	c.mu.Unlock()
	c.work.Wait()
}

// lookup returns the known addresses of hosts. It waits up to hostWait for missing and stale
// results, so an unresponsive name server delays a service only briefly.
func (c *hostCache) lookup(ctx context.Context, hosts []string) hostAddrs {
	pending, deadline := c.startLookups(hosts)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for _, done := range pending {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	found := make(hostAddrs, len(hosts))
	for _, host := range hosts {
		if e := c.entries[host]; e != nil {
			found[host] = e.addrs
		}
	}
	return found
}

// startLookups starts resolving the host names whose cached addresses are missing or old. It
// returns the lookups to wait for, and a deadline.
func (c *hostCache) startLookups(hosts []string) (pending []chan struct{}, deadline time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if now.Sub(c.swept) >= time.Minute {
		c.swept = now
		maps.DeleteFunc(c.entries, func(_ string, e *hostEntry) bool {
			return e.done == nil && now.Sub(e.checked) >= hostEvictAge
		})
	}
	for _, host := range hosts {
		e := c.entries[host]
		if e == nil {
			if len(c.entries) == maxHosts {
				continue
			}
			e = new(hostEntry)
			c.entries[host] = e
		}
		if age := now.Sub(e.checked); e.done == nil && age >= hostRefreshAge && c.ctx.Err() == nil {
			e.done = make(chan struct{})
			if age >= hostStaleAge {
				e.waitUntil = now.Add(hostWait)
			}
			c.work.Go(func() { c.refresh(host, e) })
		}
		if e.done != nil && e.waitUntil.After(now) {
			pending = append(pending, e.done)
			if e.waitUntil.After(deadline) {
				deadline = e.waitUntil
			}
		}
	}
	return pending, deadline
}

// refresh resolves one host. A temporary failure keeps the previous addresses.
func (c *hostCache) refresh(host string, e *hostEntry) {
	c.slots <- struct{}{} // after close, the holders return immediately
	ctx, cancel := context.WithTimeout(c.ctx, hostLookupTimeout)
	addrs, err := c.resolve(ctx, "ip", host)
	cancel()
	<-c.slots

	c.mu.Lock()
	if dnsErr, ok := errors.AsType[*net.DNSError](err); err == nil || ok && dnsErr.IsNotFound {
		e.addrs = nil
		for _, addr := range addrs {
			if addr = addr.Unmap().WithZone(""); !addr.IsUnspecified() {
				e.addrs = append(e.addrs, addr)
			}
		}
	}
	firstFailure := err != nil && !e.failed
	close(e.done)
	e.done, e.checked, e.failed = nil, time.Now(), err != nil
	c.mu.Unlock()
	if firstFailure && c.ctx.Err() == nil {
		c.logger.Warn("cannot resolve the host name of an instance", "host", host, "err", err)
	}
}
