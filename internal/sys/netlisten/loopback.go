package netlisten

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/resolver"
)

// peerLookupWait is how long one CheckLoopback call waits for the names of peers.
const peerLookupWait = 2 * time.Second

// CheckLoopback returns an error if a member's own address resolves only to loopback addresses
// while one of its peers is remote, as when Debian and Ubuntu map the host's name to 127.0.1.1. It
// also returns one if the member binds to loopback but advertises another address. advertise may be
// empty. Peers that cannot be resolved are ignored.
func CheckLoopback(names *resolver.Resolver, bind, advertise string, peers []string) error {
	own := []string{bind, advertise}
	names.Prefetch(slices.Concat(own, peers)...)
	for _, addr := range own { // the member cannot start without these
		host, _, _ := net.SplitHostPort(addr)
		_, _ = names.LookupHost(context.Background(), host) // the result is read below
	}
	ctx, cancel := context.WithTimeout(context.Background(), peerLookupWait)
	defer cancel()
	return checkLoopback(bind, advertise, peers, func(host string) (addrs []netip.Addr) {
		ips, _ := names.LookupHost(ctx, host)
		for _, text := range ips {
			if ip, err := netip.ParseAddr(text); err == nil {
				addrs = append(addrs, ip)
			}
		}
		return addrs
	})
}

func checkLoopback(bind, advertise string, peers []string, lookup func(string) []netip.Addr) error {
	resolve := func(addr string) []netip.Addr {
		host, _, _ := net.SplitHostPort(addr)
		if host == "" {
			return nil
		}
		if ip, err := netip.ParseAddr(host); err == nil {
			return []netip.Addr{ip}
		}
		return lookup(host)
	}
	isRemote := func(ip netip.Addr) bool { return !ip.IsLoopback() }
	loopbackOf := func(addr string) (ip netip.Addr, ok bool) {
		ips := resolve(addr)
		if len(ips) == 0 || slices.ContainsFunc(ips, isRemote) {
			return ip, false
		}
		return ips[0].Unmap(), true
	}

	if ip, ok := loopbackOf(bind); ok && advertise != "" {
		if _, local := loopbackOf(advertise); !local {
			return fmt.Errorf(
				"the member advertises %s, but its bind address %s is the loopback address %v, which only a local proxy can forward to: bind to a routable address or a wildcard",
				advertise, bind, ip)
		}
	}

	for _, addr := range []string{bind, advertise} {
		ip, ok := loopbackOf(addr)
		if !ok {
			continue
		}
		for _, peer := range peers {
			if peer != advertise && slices.ContainsFunc(resolve(peer), isRemote) {
				return fmt.Errorf(
					"%s resolves to the loopback address %v, which the peer %s cannot reach: use a routable address, or correct /etc/hosts",
					addr, ip, peer)
			}
		}
	}
	return nil
}
