// Package peernet is the one seam between members and the network.
//
// A [Network] is the operating system's or a simulated one (internal/simnet), so that whole
// clusters run on fake time. A [Port] is one address for everything that members say to each other:
// the first byte of a stream names its protocol, or begins a handshake where there are [Keys], or
// TLS where there are [Certificates].
// [Serve] and [Client] are calls over such streams.
package peernet

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"
)

// Network opens sockets. Addresses are "host:port".
type Network interface {
	Listen(addr string) (net.Listener, error)
	ListenPacket(addr string) (net.PacketConn, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// Protocol is the first byte of a stream.
type Protocol byte

const (
	Raft     Protocol = 'R'
	Gossip   Protocol = 'G'
	Strong   Protocol = 'S'
	Records  Protocol = 'E'
	Sessions Protocol = 'H'
	Hello    Protocol = 'J'
	Agents   Protocol = 'A' // of programs that are not members: see DialAgent
	Feeds    Protocol = 'F' // of agents that are fed by a Relay: see DialRelay

	identified   Protocol = 'I'  // the identity handshake follows: see DialMember
	agentToken   Protocol = 'T'  // [Agents] by token
	passedOn     Protocol = 'V'  // a Relay passes on what follows
	tlsHandshake Protocol = 0x16 // a TLS record, inside of which the stream begins anew
)

func (p Protocol) String() string { return fmt.Sprintf("%q", byte(p)) }

// CountsTowardQuorum reports whether responses on p are counted as votes or acknowledgements.
func (p Protocol) CountsTowardQuorum() bool { return p == Raft || p == Strong }

// betweenMembers reports whether p is a protocol that only members use.
func (p Protocol) betweenMembers() bool {
	return slices.Contains([]Protocol{Raft, Gossip, Strong, Records, Sessions, Hello}, p)
}

// System is the operating system's network.
func System() Network { return system{} }

type system struct{}

var (
	listenConfig = net.ListenConfig{KeepAliveConfig: keepAlive, Control: giveUpSoon}
	dialer       = net.Dialer{KeepAliveConfig: keepAlive, Control: giveUpSoon}
	keepAlive    = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3}
)

func (system) Listen(addr string) (net.Listener, error) {
	return listenConfig.Listen(context.Background(), "tcp", addr)
}

func (system) ListenPacket(addr string) (net.PacketConn, error) {
	return listenConfig.ListenPacket(context.Background(), "udp", addr)
}

func (system) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return dialer.DialContext(ctx, "tcp", addr)
}

// Reachable tells whether other machines can reach an address of this one, as far as it tells: a
// name is looked up; one that can't be found can't be reached either. In a simulated network there
// is nobody else.
func Reachable(n Network, addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if n != System() || err != nil {
		return false
	}
	if host == "" {
		return true
	}
	ips := []net.IP{net.ParseIP(host)}
	if ips[0] == nil {
		if ips, err = net.LookupIP(host); err != nil {
			return false
		}
	}
	return slices.ContainsFunc(ips, func(ip net.IP) bool { return !ip.IsLoopback() })
}

// Resolve expands the host name in addr if the Network has its own LookupHost method, as simulated
// networks do. Otherwise it returns addr unchanged, for the system resolver.
func (p *Port) Resolve(ctx context.Context, addr string) ([]string, error) {
	resolver, ok := p.network.(interface {
		LookupHost(ctx context.Context, host string) ([]string, error)
	})
	host, port, err := net.SplitHostPort(addr)
	if !ok || err != nil || net.ParseIP(host) != nil {
		return []string{addr}, nil
	}
	ips, err := resolver.LookupHost(ctx, host)
	var addrs []string
	for _, ip := range ips {
		addrs = append(addrs, net.JoinHostPort(ip, port))
	}
	return addrs, err
}
