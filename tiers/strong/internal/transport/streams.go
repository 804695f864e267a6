package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/peernet"
)

// streams is the raft.StreamLayer on the member's peer port. It tracks every connection so that
// Close can close them all; Raft's transport closes neither accepted connections nor all dialed
// ones.
type streams struct {
	net.Listener
	port        *peernet.Port
	advertise   string
	dialing     context.Context // canceled by stopDialing, so that no dial delays a shutdown
	stopDialing context.CancelFunc
	conns       peernet.Conns
	received    atomic.Pointer[time.Time] // when bulk data last arrived, or nil

	mu sync.Mutex
	// dialed holds the open outbound connections by target. An entry is nil while Release empties
	// the target's pool. Guarded by mu.
	dialed map[raft.ServerAddress]*peernet.Conns
}

func (s *streams) Accept() (net.Conn, error) {
	c, err := s.conns.Add(s.Listener.Accept())
	if err != nil {
		return nil, err
	}
	return inbound{c, s}, nil
}

// minBulkRead is the size in bytes from which a read is part of a transfer. Heartbeats are smaller,
// and a full packet is larger.
const minBulkRead = 1000

// inbound is an accepted connection that records the progress of transfers.
type inbound struct {
	net.Conn
	streams *streams
}

func (c inbound) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n >= minBulkRead {
		c.streams.received.Store(new(time.Now()))
	}
	return n, err
}

// Receiving reports whether part of a large entry or of a snapshot has arrived within the period.
func (t *Transport) Receiving(period time.Duration) bool {
	at := t.streams.received.Load()
	return at != nil && time.Since(*at) < period
}

// Connect puts a connection to a member into the pool, so that a vote request need not wait for the
// handshakes. It sends a request that Raft ignores because its term is 0.
func (t *Transport) Connect(id raft.ServerID, addr raft.ServerAddress) {
	req := &raft.AppendEntriesRequest{
		ProtocolVersion: raft.ProtocolVersionMax,
	}
	_ = retryOnStaleConn(func() error { // after a failure, the vote request dials again
		return t.NetworkTransport.AppendEntries(id, t.target(id, addr), req,
			new(raft.AppendEntriesResponse))
	})
}

func (s *streams) Close() error {
	s.stopDialing()
	err := s.Listener.Close()
	s.conns.CloseAll()
	return err
}

func (s *streams) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := peernet.WithDialTimeout(s.dialing, min(timeout, peernet.MaxRoundTrip))
	defer cancel()
	name, addr := splitAddress(address)
	if name == "" {
		return nil, fmt.Errorf("strong: dial %s: Raft address has no member name", addr)
	}
	target := s.connsTo(address)
	if target == nil {
		return nil, errReleased
	}
	c, err := s.port.DialMember(ctx, peernet.Raft, name, addr)
	if err != nil {
		return nil, err
	}
	return target.Add(s.conns.Add(peernet.WithProgressDeadline(c, messageTimeout), nil))
}

var errReleased = errors.New("strong: the member has left the Raft configuration")

// connsTo returns the set of connections to a target, or nil while they are being released.
func (s *streams) connsTo(target raft.ServerAddress) *peernet.Conns {
	s.mu.Lock()
	defer s.mu.Unlock()
	conns, known := s.dialed[target]
	if !known {
		conns = new(peernet.Conns)
		s.dialed[target] = conns
	}
	return conns
}

// Dialed returns the members that Raft has dialed since they were last released. A name can occur
// more than once.
func (t *Transport) Dialed() (names []string) {
	t.streams.mu.Lock()
	defer t.streams.mu.Unlock()
	for target := range t.streams.dialed {
		name, _ := splitAddress(target)
		names = append(names, name)
	}
	return names
}

// Release closes Raft's connections to a member. Calls must not be concurrent.
//
// hashicorp/raft pools connections and their buffers forever, and drops one only after a request
// on it has failed. Release therefore sends requests until the pool is empty.
func (t *Transport) Release(name string) {
	s, released := t.streams, make(map[raft.ServerAddress]*peernet.Conns)
	s.mu.Lock()
	for target, conns := range s.dialed {
		if owner, _ := splitAddress(target); owner == name {
			released[target], s.dialed[target] = conns, nil
		}
	}
	s.mu.Unlock()
	for target, conns := range released {
		conns.CloseAll()
		for range maxPooledConns {
			_ = t.NetworkTransport.AppendEntries(raft.ServerID(name), target,
				new(raft.AppendEntriesRequest), new(raft.AppendEntriesResponse))
		}
		s.mu.Lock()
		delete(s.dialed, target)
		s.mu.Unlock()
	}
}

// Addr returns the address that Raft advertises to other members.
func (s *streams) Addr() net.Addr { return advertised(s.advertise) }

type advertised string

func (a advertised) Network() string { return "tcp" }
func (a advertised) String() string  { return string(a) }
