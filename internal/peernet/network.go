// Package peernet carries all network traffic between members, agents and relays.
//
// A [Network] is either the operating system's or a simulated one (internal/testkit/simnet), which lets
// tests run whole clusters on fake time. A [Port] multiplexes all peer protocols on one address.
// The first byte of a stream selects its protocol, or starts a cluster key handshake (see [Keys])
// or TLS. [Serve] and [Client] implement RPCs over those streams, and a [Relay] forwards the
// streams of agents.
package peernet

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/sys/netlisten"
	"github.com/strata-coord/strata/internal/sys/rawsock"
)

// Network opens sockets. Addresses are "host:port".
type Network interface {
	Listen(addr string) (net.Listener, error)
	ListenPacket(addr string) (net.PacketConn, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// Protocol identifies the protocol of a stream. It is sent as the stream's first byte.
type Protocol byte

const (
	Raft     Protocol = 'R'
	Gossip   Protocol = 'G'
	Strong   Protocol = 'S'
	Records  Protocol = 'E'
	Sessions Protocol = 'H'
	Hello    Protocol = 'J'
	Agents   Protocol = 'A' // an agent's connection to a member; see DialAgent
	Feeds    Protocol = 'F' // an agent's change feeds from a Relay; see DialRelay

	identified   Protocol = 'I'  // the identity handshake follows: see DialMember
	agentToken   Protocol = 'T'  // the [Agents] protocol with token authentication
	localAdmin   Protocol = 'L'  // the [Agents] protocol with the local admin token
	localLogin   Protocol = 'U'  // like localAdmin, but without the token's privileges
	locateAdmin  Protocol = 'W'  // a request for the admin listener's address; see LocateAdmin
	forwarded    Protocol = 'V'  // the preamble of a stream that a Relay forwards
	tlsHandshake Protocol = 0x16 // a TLS handshake; the protocol byte follows inside TLS
)

func (p Protocol) String() string { return fmt.Sprintf("%q", byte(p)) }

// CountsTowardQuorum reports whether responses on p are counted as votes or acknowledgements.
func (p Protocol) CountsTowardQuorum() bool { return p == Raft || p == Strong }

// betweenMembers reports whether p is a protocol that only members use.
func (p Protocol) betweenMembers() bool {
	return slices.Contains([]Protocol{Raft, Gossip, Strong, Records, Sessions, Hello}, p)
}

// System returns the operating system's network. A lookup on it ends with its dial, so nodes and
// agents use it through [NewResolver].
func System() Network { return system{} }

type system struct{}

var (
	listenConfig = net.ListenConfig{KeepAliveConfig: keepAlive, Control: controlTimeouts}
	dialer       = net.Dialer{KeepAliveConfig: keepAlive, Control: controlTimeouts}
	keepAlive    = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3}
)

func (system) Listen(addr string) (net.Listener, error) {
	l, err := netlisten.Listen(context.Background(), listenConfig, addr)
	if err != nil {
		return nil, err
	}
	return systemListener{l}, nil
}

// systemListener returns connections that use package rawsock.
type systemListener struct{ net.Listener }

func (l systemListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return rawsock.Wrap(c), err
}

func (system) ListenPacket(addr string) (net.PacketConn, error) {
	return listenConfig.ListenPacket(context.Background(), "udp", addr)
}

func (system) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := dialer.DialContext(ctx, "tcp", addr)
	return rawsock.Wrap(c), err
}
