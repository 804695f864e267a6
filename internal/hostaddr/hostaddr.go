// Package hostaddr replaces a wildcard host, as in ":80", with the address at which other hosts
// reach this one. Registrations from Go, from a file and from the command line all use it, so that
// they agree on an instance's address and ID.
package hostaddr

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/simhook"
	"github.com/strata-coord/strata/tiers"
)

// ErrWildcard is wrapped by the error of discovery.CheckAddr for an address that needs [Resolve].
var ErrWildcard = errors.New("invalid instance address: want a host that callers can reach, not a wildcard")

// Resolve replaces the wildcard host of addr, a valid HOST:PORT, with an address of node's machine.
//
// On a machine with several addresses, the result depends on how node reaches its cluster. Pass the
// member or agent itself, because a wrapper hides that, and let an agent connect first.
func Resolve(addr string, node tiers.Provider) (string, error) {
	local, err := localAddrs(node)
	if err != nil {
		return "", fmt.Errorf("resolve wildcard address %q: %w", addr, err)
	}
	return resolveWildcard(addr, clusterFacingAddr(node), local)
}

// resolveWildcard replaces a wildcard host, such as 0.0.0.0, with an address of this machine. It
// prefers the address that the cluster sees, unless that belongs to a relay or a NAT gateway.
// Otherwise it takes the first global address, IPv4 first, as a member does. Loopback is a last
// resort, and only if the cluster itself is reached over loopback.
func resolveWildcard(addr string, facing netip.Addr, local []netip.Addr) (string, error) {
	host, port, _ := net.SplitHostPort(addr) // validated by the caller
	// Go's dual-stack listeners report [::], so only 0.0.0.0 restricts the address family.
	wildcard, _ := netip.ParseAddr(host)
	ipv4Only := wildcard.Unmap().Is4()
	for _, suitable := range []func(netip.Addr) bool{
		func(ip netip.Addr) bool { return ip.IsGlobalUnicast() && ip == facing },
		func(ip netip.Addr) bool { return ip.IsGlobalUnicast() && ip.Is4() },
		netip.Addr.IsGlobalUnicast,
		func(ip netip.Addr) bool { return ip.IsLoopback() && facing.IsLoopback() },
	} {
		n := slices.IndexFunc(local, func(ip netip.Addr) bool {
			return suitable(ip) && (ip.Is4() || !ipv4Only)
		})
		if n >= 0 {
			return net.JoinHostPort(local[n].String(), port), nil
		}
	}
	return "", fmt.Errorf("resolve wildcard address %q: this host has no address that callers can reach: specify the host: %w", addr, tiers.ErrBadArguments)
}

// clusterFacingAddr returns the source address of an agent or the bind address of a member. The
// result is invalid if node provides neither.
func clusterFacingAddr(node tiers.Provider) netip.Addr {
	switch n := node.(type) {
	case apptier.Dialer:
		return n.From()
	case apptier.Listener:
		if bound, ok := n.Addr().(*net.TCPAddr); ok {
			return bound.AddrPort().Addr().Unmap()
		}
	}
	return netip.Addr{}
}

// localAddrs returns the addresses of the running network interfaces of node's machine, in
// interface order.
func localAddrs(node tiers.Provider) ([]netip.Addr, error) {
	if host := simhook.HostOf(node.Tier()); host != nil {
		return []netip.Addr{host.IP}, nil
	}
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	var local []netip.Addr
	for _, iface := range interfaces {
		if iface.Flags&net.FlagUp == 0 || iface.Flags&(net.FlagRunning|net.FlagLoopback) == 0 {
			continue
		}
		addrs, err := iface.Addrs()
		if err != nil {
			return nil, err
		}
		for _, a := range addrs {
			prefix, err := netip.ParsePrefix(a.String())
			// Skip non-loopback addresses on the loopback interface: they are virtual IPs that
			// several hosts share.
			if err == nil && prefix.Addr().IsLoopback() == (iface.Flags&net.FlagLoopback != 0) {
				local = append(local, prefix.Addr())
			}
		}
	}
	return local, nil
}
