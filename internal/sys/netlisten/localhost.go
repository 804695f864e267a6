package netlisten

import (
	"errors"
	"net"
	"net/netip"
)

// Localhost is a listener on 127.0.0.1 together with one on the same port of ::1. Accept and Addr
// use only the first, so a server must accept on IPv6 separately.
type Localhost struct {
	net.Listener
	IPv6 net.Listener
}

// Close closes both listeners.
func (l *Localhost) Close() error { return errors.Join(l.Listener.Close(), l.IPv6.Close()) }

// AsIPv4Loopback returns the address to report for a client of Localhost.IPv6. It is the one that
// the client would have at the first listener, so that ACLs and limits treat both alike.
func AsIPv4Loopback(client netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), client.Port())
}
