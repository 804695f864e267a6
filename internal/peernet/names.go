package peernet

import (
	"context"
	"net"
	"net/netip"
	"slices"

	"github.com/strata-coord/strata/internal/resolver"
)

// NewResolver returns the Resolver of a node or an agent whose configuration has the network n, and
// the network that it then uses. If n is nil, that is the system's, with names resolved by the
// Resolver. An application's network receives names unchanged. The caller closes the Resolver.
func NewResolver(n Network) (*resolver.Resolver, Network) {
	if lookup := LookupHostOf(n); lookup != nil {
		return resolver.New(lookup), n
	}
	r := resolver.New(resolver.System)
	if n == nil {
		n = WithResolver(System(), r)
	}
	return r, n
}

// WithResolver returns a view of n that resolves names with r, and passes only IP addresses to n.
func WithResolver(n Network, r *resolver.Resolver) Network { return resolvingNetwork{n, r} }

type resolvingNetwork struct {
	Network
	names *resolver.Resolver
}

func (n resolvingNetwork) Listen(addr string) (net.Listener, error) {
	addr, err := n.names.ListenAddress(context.Background(), addr)
	if err != nil {
		return nil, err
	}
	return n.Network.Listen(addr)
}

func (n resolvingNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return n.names.Dial(ctx, addr, n.Network.Dial)
}

func (n resolvingNetwork) LookupHost(ctx context.Context, host string) ([]string, error) {
	return n.names.LookupHost(ctx, host)
}

// Prefetch starts to look up the names in addrs, if n is a result of WithResolver.
func Prefetch(n Network, addrs ...string) {
	if n, ok := n.(resolvingNetwork); ok {
		n.names.Prefetch(addrs...)
	}
}

// IsSystem reports whether n is the operating system's network, with or without a Resolver.
func IsSystem(n Network) bool {
	if resolving, ok := n.(resolvingNetwork); ok {
		n = resolving.Network
	}
	return n == System()
}

// LookupHostOf returns the function with which a network resolves host names, or nil if that is
// unknown. Like [resolver.Resolver.LookupHost], it may return earlier addresses with an error.
func LookupHostOf(n Network) resolver.LookupFunc {
	type hostResolver interface {
		LookupHost(ctx context.Context, host string) ([]string, error)
	}
	if r, ok := n.(hostResolver); ok {
		return r.LookupHost
	}
	if n == System() {
		return resolver.System
	}
	return nil
}

// Reachable reports whether other machines could connect to a listener on addr, that is, whether
// addr is a wildcard or resolves to a non-loopback address. It returns false if the name cannot be
// resolved or the network is simulated.
func Reachable(n Network, addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if !IsSystem(n) || err != nil {
		return false
	}
	if host == "" {
		return true
	}
	ips, _ := LookupHostOf(n)(context.Background(), host)
	return slices.ContainsFunc(ips, func(text string) bool {
		ip, _ := netip.ParseAddr(text)
		return !ip.IsLoopback()
	})
}

// Resolve returns the addresses that the host name in addr stands for. If the lookup fails, it may
// return earlier addresses with the error. It returns addr itself if that has no name, or if the
// Port's network has no known way to resolve names.
func (p *Port) Resolve(ctx context.Context, addr string) ([]string, error) {
	lookup := LookupHostOf(p.network)
	host, port, err := net.SplitHostPort(addr)
	if lookup == nil || err != nil || net.ParseIP(host) != nil {
		return []string{addr}, nil
	}
	ips, err := lookup(ctx, host)
	var addrs []string
	for _, ip := range ips {
		addrs = append(addrs, net.JoinHostPort(ip, port))
	}
	return addrs, err
}
