package transport

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/peernet"
)

// streams is the raft.StreamLayer on the member's peer port. It tracks every connection so that
// Close can close them all; Raft's transport closes neither accepted connections nor all dialed
// ones.
type streams struct {
	net.Listener
	port      *peernet.Port
	advertise string
	conns     peernet.Conns
}

func (s *streams) Accept() (net.Conn, error) { return s.conns.Add(s.Listener.Accept()) }

func (s *streams) Close() error {
	err := s.Listener.Close()
	s.conns.CloseAll()
	return err
}

func (s *streams) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	// Use a short timeout. A dial that started during a partition is slow to notice that the
	// network has recovered, so a new attempt succeeds sooner.
	ctx, cancel := context.WithTimeout(context.Background(), min(timeout, peernet.DialTimeout))
	defer cancel()
	name, addr := splitAddress(address)
	if name == "" {
		return nil, fmt.Errorf("strong: dial %s: Raft address has no member name", addr)
	}
	c, err := s.port.DialMember(ctx, peernet.Raft, name, addr)
	if err != nil {
		return nil, err
	}
	return s.conns.Add(peernet.Patient(c, messageTimeout), nil)
}

// Addr returns the address that Raft advertises to other members.
func (s *streams) Addr() net.Addr { return advertised(s.advertise) }

type advertised string

func (a advertised) Network() string { return "tcp" }
func (a advertised) String() string  { return string(a) }
