package cli

import (
	"cmp"
	"context"
	"net"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/resolver"
)

// matchTimeout bounds the connections that compare STRATA_MEMBERS with the addresses of
// the local process. After it, the command uses a listed member, which is always correct.
const matchTimeout = time.Second

// defaultAdminIsInListedCluster reports whether the process at the default admin address belongs to
// the cluster in STRATA_MEMBERS. It does if it knows a listed address as one of its cluster's, which
// needs no running member, or if it is itself the member at a listed address.
func (c *AdminClient) defaultAdminIsInListedCluster(ctx context.Context) bool {
	listed, err := memberAddresses(c.Flags, c.members)
	if err != nil || c.readCredentials(ctx) != nil {
		return false // chooseMember reports the error
	}
	s, err := c.defaultAdminStatus(ctx)
	if err != nil {
		return false
	}
	known := clusterAddresses(s)
	if slices.ContainsFunc(listed, func(addr string) bool { return slices.Contains(known, addr) }) {
		return true
	}

	// The same listener can have several names, and a member can listen on more addresses than it
	// advertises. Check concurrently, because any listed host may be unreachable.
	ctx, cancel := resolver.WithTimeout(ctx, matchTimeout)
	defer cancel()
	var checks sync.WaitGroup
	var found atomic.Bool
	check := func(matches func() bool) {
		checks.Go(func() {
			if matches() {
				found.Store(true)
				cancel()
			}
		})
	}
	for _, addr := range listed {
		check(func() bool { return resolvesToAny(ctx, addr, known) })
		check(func() bool {
			u, name, err := c.locate(ctx, addr)
			return err == nil && u.Host == c.defaultHost && name == cmp.Or(s.Instance, s.Member)
		})
	}
	checks.Wait()
	return found.Load()
}

// defaultAdminStatus returns the status of the process at the default admin address.
func (c *AdminClient) defaultAdminStatus(ctx context.Context) (s *admin.Status, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	local := *c
	if local.chosen, err = c.configuredURL(); err != nil {
		return nil, err
	}
	s = new(admin.Status)
	return s, local.Get(ctx, "/v1/status", s)
}

// clusterAddresses returns the peer addresses of the cluster that s describes.
func clusterAddresses(s *admin.Status) []string {
	all := append([]string{s.Address}, s.ClusterAddresses...)
	for _, m := range s.Members {
		if m.Role != "" { // the address of a removed member may serve another cluster by now
			all = append(all, m.Address)
		}
	}
	return all
}

// resolvesToAny reports whether addr has the port and an IP address of one of the known addresses.
func resolvesToAny(ctx context.Context, addr string, known []string) bool {
	known = slices.DeleteFunc(slices.Clone(known), func(k string) bool { return !samePort(k, addr) })
	if len(known) == 0 {
		return false
	}
	ips := hostIPs(ctx, addr)
	return slices.ContainsFunc(known, func(k string) bool {
		return slices.ContainsFunc(hostIPs(ctx, k), func(ip net.IP) bool {
			return slices.ContainsFunc(ips, ip.Equal)
		})
	})
}

func samePort(a, b string) bool { return (&url.URL{Host: a}).Port() == (&url.URL{Host: b}).Port() }

// hostIPs returns the IP addresses of the host in addr, or nil if they are unknown. A wildcard
// stands for the addresses of this machine.
func hostIPs(ctx context.Context, addr string) (ips []net.IP) {
	host, _, _ := net.SplitHostPort(addr) // an invalid address has no IP addresses
	if !net.ParseIP(host).IsUnspecified() {
		lookup := resolver.System
		if names := resolver.FromContext(ctx); names != nil {
			lookup = names.LookupHost
		}
		found, _ := lookup(ctx, host)
		for _, ip := range found {
			ips = append(ips, net.ParseIP(ip))
		}
		return ips
	}
	local, _ := net.InterfaceAddrs()
	for _, a := range local {
		if n, ok := a.(*net.IPNet); ok {
			ips = append(ips, n.IP)
		}
	}
	return ips
}
