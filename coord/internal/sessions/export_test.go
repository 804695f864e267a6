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

// ServeHandoversForTest serves only the requests to hand over the sessions of m, and
// counts them. Unless batches is set, it acts like release 0.6.0.
func ServeHandoversForTest(
	l net.Listener, m *Manager, batches bool, calls *atomic.Int64,
) *peernet.Server {
	counted := func(h peernet.Handler) peernet.Method {
		return peernet.Method{Handle: func(ctx context.Context, a net.Addr, b []byte) ([]byte, error) {
			calls.Add(1)
			return h(ctx, a, b)
		}}
	}
	methods := map[byte]peernet.Method{methodTake: counted(handleTake(m))}
	if batches {
		methods[methodTakeAll] = counted(handleTakeAll(m))
	}
	return peernet.Serve(l, methods, nil)
}
