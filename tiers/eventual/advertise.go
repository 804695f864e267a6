package eventual

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/internal/sys/netlisten"
)

// lookupTimeout limits one lookup. The system's resolver needs 5 s for each silent name server.
const lookupTimeout = 30 * time.Second

// isHostName reports whether addr has the form NAME:PORT, as opposed to IP:PORT.
func isHostName(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	_, notIP := netip.ParseAddr(host)
	return err == nil && host != "" && notIP != nil
}

// splitAddress splits HOST:PORT.
func splitAddress(addr string) (host string, port uint16, err error) {
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, err
	}
	n, err := strconv.ParseUint(text, 10, 16)
	return host, uint16(n), err
}

// resolveName returns the addresses of NAME:PORT, in order of preference. If the lookup fails, it
// may return earlier addresses with the error.
func resolveName(ctx context.Context, n peernet.Network, name string) ([]netip.AddrPort, error) {
	host, port, err := splitAddress(name)
	if err != nil {
		return nil, err
	}
	lookup := peernet.LookupHostOf(n)
	if lookup == nil {
		lookup = resolver.System
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, err := lookup(ctx, host)
	var addrs []netip.AddrPort
	for _, text := range ips {
		if ip, err := netip.ParseAddr(text); err == nil {
			addrs = append(addrs, netip.AddrPortFrom(ip.Unmap(), port))
		}
	}
	if len(addrs) == 0 {
		return nil, cmp.Or(err, errors.New("the name has no IP address"))
	}
	return addrs, err
}

// gossipedAddress returns the IP address and port under which memberlist announces this member.
// They cannot change while it runs, so for an advertised name they are only the fallback of peers
// that cannot follow the name; see follower.
func (g *gossip) gossipedAddress() (string, error) {
	cfg := &g.t.cfg
	if _, _, err := splitAddress(cfg.Advertise); err != nil || !isHostName(cfg.Advertise) {
		return cfg.Advertise, err
	}
	bound, _ := netip.ParseAddrPort(cfg.Port.Addr().String()) // a Network may use other addresses
	bound = netip.AddrPortFrom(bound.Addr().Unmap(), bound.Port())
	listed, err := resolveName(context.Background(), cfg.Port.Network(), cfg.Advertise)
	if len(listed) > 0 {
		return preferBound(listed, bound.Addr()).String(), nil
	}
	if !bound.IsValid() {
		return "", err
	}
	// DNS often publishes the name of a new host only after that host has started.
	addr, noAddress := netlisten.Routable(bound.String())
	if noAddress != nil {
		return "", fmt.Errorf("%w; %w", err, noAddress)
	}
	g.t.log.Warn("this member's advertised name does not resolve; until it does, other members use the address on which this member listens",
		"name", cfg.Advertise, "address", addr, "err", err)
	return addr, nil
}

// preferBound returns the listed address that most likely leads to a listener on bound: that
// address itself, or else the first of its IP version. A wildcard accepts both versions.
func preferBound(listed []netip.AddrPort, bound netip.Addr) netip.AddrPort {
	i := slices.IndexFunc(listed, func(a netip.AddrPort) bool { return a.Addr() == bound })
	if i < 0 && !bound.IsUnspecified() {
		i = slices.IndexFunc(listed,
			func(a netip.AddrPort) bool { return a.Addr().BitLen() == bound.BitLen() })
	}
	return listed[max(i, 0)]
}
