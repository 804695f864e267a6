package netlisten

import (
	"errors"
	"fmt"
	"net"
)

// Routable returns the address at which other hosts most likely reach a listener on bound. For a
// wildcard, that is the host's first global unicast address, preferring IPv4. Any other address is
// returned unchanged.
func Routable(bound string) (string, error) {
	host, port, err := net.SplitHostPort(bound)
	if err != nil {
		return bound, nil // simulated networks do not use HOST:PORT addresses
	}
	if host != "" && !net.ParseIP(host).IsUnspecified() {
		return bound, nil
	}
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return "", fmt.Errorf("find an address to advertise: %w: bind to a specific address", err)
	}
	var found net.IP
	for _, a := range addrs {
		n, ok := a.(*net.IPNet)
		if !ok || !n.IP.IsGlobalUnicast() {
			continue
		}
		if found == nil || found.To4() == nil && n.IP.To4() != nil {
			found = n.IP
		}
	}
	if found == nil {
		return "", errors.New("this host has no routable address to advertise: bind to a specific address instead of a wildcard")
	}
	return net.JoinHostPort(found.String(), port), nil
}
