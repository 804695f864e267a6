package client

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
)

// maxSeedAddresses limits how many addresses of one DNS name, and how many members that those
// redirect to, a client probes for a rebuilt cluster.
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
		seeds = union(seeds, c.resolve(seed))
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

// resolve returns the addresses of the hosts that a configured address names, if there are several,
// and otherwise that address. It uses one IP version, so that a dual-stack host counts once.
func (c *Client) resolve(seed string) []string {
	host, port, err := net.SplitHostPort(seed)
	if err != nil || net.ParseIP(host) != nil {
		return []string{seed}
	}
	ctx, cancel := context.WithTimeout(c.ctx, dialTimeout)
	defer cancel()
	ips, _ := c.cfg.LookupHost(ctx, host) // after a failure, the name counts as one host
	var v4, v6 []string
	for _, ip := range slices.Sorted(slices.Values(ips)) {
		if parsed, err := netip.ParseAddr(ip); err == nil && parsed.Is4() {
			v4 = append(v4, net.JoinHostPort(ip, port))
		} else {
			v6 = append(v6, net.JoinHostPort(ip, port))
		}
	}
	addrs := v4
	if len(v6) > len(v4) {
		addrs = v6
	}
	if len(addrs) < 2 {
		return []string{seed}
	}
	return addrs[:min(len(addrs), maxSeedAddresses)]
}
