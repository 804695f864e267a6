package agentclient

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// maxSeedAddresses limits how many addresses of one DNS name a client probes, and how many members
// that those redirect to it probes for a rebuilt cluster.
const maxSeedAddresses = 64

// probeNames returns the configured addresses, with each DNS name of several hosts replaced by
// their addresses. It adds the responses from those hosts to round. Dialing the name reaches only
// one of them, which is no evidence that a cluster was rebuilt.
//
// It does nothing unless the round has reached another cluster, so an outage causes no probes.
func (a *adoption) probeNames(round []dialResult) (all []dialResult, seeds []string) {
	c := a.c
	reachedOther := func(d dialResult) bool { return errors.Is(d.err, errWrongCluster) }
	if c.cfg.LookupHost == nil || !slices.ContainsFunc(round, reachedOther) {
		return round, c.cfg.Members
	}
	for _, seed := range c.cfg.Members {
		seeds = union(seeds, hostsOf(seed, c.lookup(c.ctx, seed, dialTimeout)))
	}
	round = a.probeAll(round, seeds)
	var redirected []string
	for _, d := range round {
		if w := d.welcome; w != nil && w.Cluster == "" {
			redirected = union(redirected, w.Members)
		}
	}
	return a.probeAll(round, redirected[:min(len(redirected), maxSeedAddresses)]), seeds
}

// probeAll adds to round the responses from the addresses that it lacks.
func (a *adoption) probeAll(round []dialResult, addrs []string) []dialResult {
	addrs = slices.DeleteFunc(slices.Clone(addrs), func(addr string) bool {
		return slices.ContainsFunc(round, func(d dialResult) bool { return d.addr == addr })
	})
	results := make([]dialResult, len(addrs))
	var probes sync.WaitGroup
	for i, addr := range addrs {
		probes.Go(func() { results[i] = a.c.connector.probe(a.c.ctx, addr, a.c.cfg.Dial) })
	}
	probes.Wait()
	return slices.Concat(round, results)
}

// maxSiblings limits how many hosts of a DNS name are added to a round of dials.
const maxSiblings = 3

// siblingsOf returns some random hosts of the DNS name in addr, if addr is configured.
// Dialing a name always reaches the first host that accepts connections. If that host hangs or
// declines the client, the others must be dialed by address.
func (c *Client) siblingsOf(ctx context.Context, addr string) []string {
	if ctx.Err() != nil || !slices.Contains(c.cfg.Members, addr) {
		return nil
	}
	hosts := hostsOf(addr, c.lookup(ctx, addr, probeLookupTimeout))
	shuffle(hosts)
	return hosts[:min(len(hosts), maxSiblings)]
}

// lookup returns the addresses that the DNS name in addr stands for, in sorted order. It returns
// nil if addr has no name, or if its addresses are unknown.
func (c *Client) lookup(ctx context.Context, addr string, timeout time.Duration) (addrs []string) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || net.ParseIP(host) != nil || c.cfg.LookupHost == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	ips, _ := c.cfg.LookupHost(ctx, host) // after a failure, the name counts as one host
	for _, ip := range slices.Sorted(slices.Values(ips)) {
		addrs = append(addrs, net.JoinHostPort(ip, port))
	}
	return addrs
}

// hostsOf returns the addresses of the hosts that addr names, if there are several, and otherwise
// addr. resolved is the result of lookup. It uses one IP version, so that a dual-stack host counts
// once.
func hostsOf(addr string, resolved []string) []string {
	var v4, v6 []string
	for _, a := range resolved {
		if parsed, err := netip.ParseAddrPort(a); err == nil && parsed.Addr().Is4() {
			v4 = append(v4, a)
		} else {
			v6 = append(v6, a)
		}
	}
	addrs := v4
	if len(v6) > len(v4) {
		addrs = v6
	}
	if len(addrs) < 2 {
		return []string{addr}
	}
	return addrs[:min(len(addrs), maxSeedAddresses)]
}
