package coord

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/internal/sys/netlisten"
)

// ParseAddresses validates member addresses of the form "HOST:PORT" and returns them as a flat
// list. An item may contain several addresses separated by commas. Surrounding spaces and empty
// entries are ignored. The error identifies the first invalid address.
func ParseAddresses(items []string) (addrs []string, err error) {
	for _, item := range items {
		for a := range strings.SplitSeq(item, ",") {
			if a = strings.TrimSpace(a); a == "" {
				continue
			}
			host, port, err := net.SplitHostPort(a)
			var wrong *net.AddrError
			switch {
			case strings.Contains(a, "://"):
				return nil, fmt.Errorf("invalid address %q: want HOST:PORT without a URL scheme", a)
			case errors.As(err, &wrong):
				return nil, fmt.Errorf("invalid address %q: %s: want HOST:PORT, or [HOST]:PORT for IPv6", a, wrong.Err)
			case host == "" || strings.ContainsAny(host, " \t\r\n/"):
				return nil, fmt.Errorf("address %q has an invalid host %q: want HOST:PORT", a, host)
			}
			if _, err := strconv.ParseUint(port, 10, 16); err != nil {
				return nil, fmt.Errorf("address %q has an invalid port %q: want a number up to 65535", a, port)
			}
			addrs = append(addrs, a)
		}
	}
	return addrs, nil
}

// openResolver sets the node's resolver and its default network, and starts to look up all
// configured names concurrently. The caller closes the result.
func (c *Config) openResolver() *resolver.Resolver {
	c.names, c.Network = peernet.NewResolver(c.Network)
	join, _ := ParseAddresses(c.Join) // complete reports the error
	peernet.Prefetch(c.Network, append(join, c.Bind, c.Advertise)...)
	return c.names
}

// completeAdvertise derives Advertise from the bound address unless it is set, and logs a warning
// if the peers in Join cannot reach this member.
func (c *Config) completeAdvertise(bound net.Addr) (err error) {
	if peernet.IsSystem(c.Network) {
		if err := netlisten.CheckLoopback(c.names, c.Bind, c.Advertise, c.Join); err != nil {
			c.Logger.Warn("members on other hosts cannot reach this member", "err", err)
		}
	}
	if c.Advertise == "" {
		c.Advertise, err = defaultAdvertiseAddress(bound.String())
	}
	return err
}

// clientAddress returns the address to publish to clients for a listener bound to addr. A specific
// address is returned unchanged. A wildcard host is replaced by the host of the member's advertise
// address or, if that is a loopback address, by a routable address of this machine.
func clientAddress(addr, advertise string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || host != "" && !isUnspecified(host) {
		return addr // addr is empty if the member has no client listener
	}
	mine, _, err := net.SplitHostPort(advertise)
	if ip := net.ParseIP(mine); err == nil && ip != nil && ip.IsLoopback() {
		if a, err := defaultAdvertiseAddress(addr); err == nil {
			return a
		}
	}
	return net.JoinHostPort(mine, port)
}

func isUnspecified(host string) bool {
	ip := net.ParseIP(host)
	return ip != nil && ip.IsUnspecified()
}

// defaultAdvertiseAddress returns the address to advertise when none is configured.
func defaultAdvertiseAddress(bound string) (string, error) {
	addr, err := netlisten.Routable(bound)
	if err != nil {
		return "", fmt.Errorf("coord: %w", err)
	}
	return addr, nil
}
