package sessions

import (
	"context"
	"net"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers"
)

// PasswordForTest returns the password for any session ID, even one that was never issued.
func (m *Manager) PasswordForTest(id tiers.SessionID) [16]byte {
	p, err := m.password(id)
	if err != nil {
		return [16]byte{}
	}
	return p
}

// ServeHandoversForTest serves only the requests to hand over the sessions of m, and counts them.
func ServeHandoversForTest(l net.Listener, m *Manager, calls *atomic.Int64) *peernet.Server {
	handle := handleTakeAll(m)
	counted := func(ctx context.Context, a net.Addr, b []byte) ([]byte, error) {
		calls.Add(1)
		return handle(ctx, a, b)
	}
	methods := map[byte]peernet.Method{methodTakeAll: {Handle: counted}}
	return peernet.Serve(l, methods, nil)
}
