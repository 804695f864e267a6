package transport

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/peernet"
)

// streams carries raft's connections over the member's one port. It knows them all: raft's
// transport closes neither those that it accepted nor every one that it dialled.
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
	// A dial that began while the way was cut learns late that it is open again: try a new one
	// soon.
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

// Addr returns the address that raft tells others.
func (s *streams) Addr() net.Addr { return advertised(s.advertise) }

type advertised string

func (a advertised) Network() string { return "tcp" }
func (a advertised) String() string  { return string(a) }
