package discovery

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"unicode"

	"github.com/strata-coord/strata/internal/hostaddr"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

const (
	// maxHostName and maxLabel are the limits of RFC 1035, in bytes.
	maxHostName = 253
	maxLabel    = 63

	// byAddressCheck is shown as the author of the state (Instance.By) when a watcher marks an
	// instance as Critical because its address is unusable.
	byAddressCheck = "address check"
)

// CheckAddr returns an error that wraps strata.ErrBadArguments unless callers can connect to addr.
// A usable address is HOST:PORT, where HOST is a host name or a unicast IP address and PORT is a
// number from 1 to 65535. An IPv6 zone consists of letters, digits, dots, hyphens and underscores.
// CheckAddr does not use the network.
func CheckAddr(addr string) error {
	if err := checkAddr(addr); err != nil {
		return fmt.Errorf("unusable address %q: %w: %w", addr, err, tiers.ErrBadArguments)
	}
	return nil
}

// checkAddr validates a HOST:PORT address. It returns hostaddr.ErrWildcard if the only problem is a
// wildcard host, such as 0.0.0.0.
func checkAddr(addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return errors.New("want HOST:PORT")
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return errors.New("invalid instance address: want a port from 1 to 65535")
	}
	ip, err := netip.ParseAddr(host)
	zone := ip.Zone() // ParseAddr accepts any text, including line breaks
	ip = ip.WithZone("").Unmap()
	switch {
	case host == "" || ip.IsUnspecified():
		return hostaddr.ErrWildcard
	case ip.IsMulticast() || ip == netip.AddrFrom4([4]byte{255, 255, 255, 255}):
		return errors.New("invalid instance address: want a host, not a multicast or broadcast address")
	case ip.Is6() && ip.IsLinkLocalUnicast() && zone == "":
		return errors.New("a link-local IPv6 address needs a zone, such as eth0")
	case len(zone) > maxLabel || strings.ContainsFunc(zone, invalidInZone):
		return errors.New("invalid IPv6 zone: want an interface's name or index, in at most 63 letters, digits, dots, hyphens and underscores")
	case err != nil && !isHostName(host):
		return errors.New("invalid instance address: want a host name or an IP address")
	}
	return nil
}

// isHostName reports whether host is a syntactically valid name. Dotted numbers are malformed IP
// addresses, not names: C resolvers read "0", "0.0" and "00.0.0.0x0" as 0.0.0.0.
func isHostName(host string) bool {
	host = strings.TrimSuffix(host, ".")
	if n, err := strconv.ParseUint(host, 0, 32); err == nil && n == 0 {
		return false
	}
	numeric := strings.Contains(host, ".")
	for label := range strings.SplitSeq(host, ".") {
		if label == "" || len(label) > maxLabel || strings.ContainsFunc(label, invalidInLabel) {
			return false
		}
		_, decimal := strconv.ParseUint(label, 10, 32)
		_, prefixed := strconv.ParseUint(label, 0, 32)
		numeric = numeric && (decimal == nil || prefixed == nil)
	}
	return !numeric && len(host) <= maxHostName
}

func invalidInLabel(r rune) bool {
	return r != '-' && r != '_' && !unicode.In(r, unicode.Letter, unicode.Digit, unicode.Mark)
}

func invalidInZone(r rune) bool { return r != '.' && invalidInLabel(r) }

// isHostOnly reports whether the instance's address is a unicast IP address or a qualified host
// name without a port. DNS clients can use such an instance at a well-known port. If the address
// was taken from the znode's name, because the data format is unknown, it must be an IP address.
func (i *Instance) isHostOnly() bool {
	_, err := netip.ParseAddr(i.Addr)
	return (err == nil || i.Form != FormOther && strings.Contains(i.Addr, ".")) &&
		checkAddr(net.JoinHostPort(i.Addr, "1")) == nil
}

// flagUnusable marks a decoded instance as Critical if callers cannot connect to its address.
func (i *Instance) flagUnusable() {
	if err := checkAddr(i.Addr); err != nil && !i.isHostOnly() {
		i.State, i.By, i.Why = Critical, byAddressCheck, "unusable address: "+err.Error()
	}
}

// resolveAddr validates the address of an instance that is about to be registered through node. It
// replaces a wildcard host with an address of this host. An instance may have no address.
func (i *Instance) resolveAddr(node Node) (err error) {
	if i.Addr == "" || i.isHostOnly() {
		return nil
	}
	if err := CheckAddr(i.Addr); !errors.Is(err, hostaddr.ErrWildcard) {
		return err
	}
	i.Addr, err = hostaddr.Resolve(i.Addr, steps.NodeOf(node))
	return err
}
