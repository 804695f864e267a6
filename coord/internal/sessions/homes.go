package sessions

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// To find a local session that no member holds, the member that opened it is asked where it went. A
// member that has stopped since does not know: so whoever keeps the session meanwhile tells it.
// Without that, a session would be given up when its second member stops, too.

const (
	// tellEvery is how often the members are told that opened what is kept here, if that has
	// changed; if not, each tellAgain, as they may have started again.
	tellEvery = time.Second
	tellAgain = 5 * time.Second
)

// kept says where local sessions are.
type kept struct {
	_msgpack struct{} `msgpack:",as_array"`
	Keeper   string
	Sessions []tiers.SessionID
}

// tellHomes runs until ctx ends.
func (n *Network) tellHomes(ctx context.Context, m *Manager) {
	tick := time.NewTicker(tellEvery)
	defer tick.Stop()
	var told []tiers.SessionID
	var last time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			guests := m.Guests()
			if len(guests) == 0 || slices.Equal(guests, told) && now.Sub(last) < tellAgain {
				continue
			}
			told, last = guests, now
		}
		n.tell(told)
	}
}

// Farewell tells them a last time, before this member lets go of its sessions, and waits until they
// know, or until ctx ends.
func (n *Network) Farewell(ctx context.Context, m *Manager) {
	select {
	case <-n.tell(m.Guests()):
	case <-ctx.Done():
	}
}

// tell returns what is closed when all have answered.
func (n *Network) tell(guests []tiers.SessionID) <-chan struct{} {
	homes := make(map[string][]tiers.SessionID)
	for _, id := range guests {
		number, _ := id.Home()
		if name, known := n.nameOf(number); known && name != n.self {
			homes[name] = append(homes[name], id)
		}
	}
	members := slices.DeleteFunc(n.members(),
		func(x Member) bool { return !x.Alive || len(homes[x.Name]) == 0 })
	all := make(chan struct{})
	if len(members) == 0 {
		close(all)
		return all
	}
	var left atomic.Int32
	left.Store(int32(len(members)))
	for _, x := range members {
		n.tellHome(x, homes[x.Name], func() {
			if left.Add(-1) == 0 {
				close(all)
			}
		})
	}
	return all
}

// tellHome calls done when there is an answer, or will be none. Members of 0.1.0 refuse the call.
func (n *Network) tellHome(x Member, ids []tiers.SessionID, done func()) {
	body, err := wire.Marshal(&kept{Keeper: n.self, Sessions: ids})
	if err != nil {
		n.log.Error("could not encode which sessions are kept here", "err", err)
		done()
		return
	}
	n.client(x).Go(methodKept, body, func(_ []byte, err error) {
		defer done()
		if err != nil && !errors.Is(err, peernet.ErrClientClosed) {
			n.log.Debug("a member was not told where its sessions are",
				"member", x.Name, "err", err)
		}
	})
}

// handleKept answers tellHome.
func handleKept(m *Manager) peernet.Handler {
	return func(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
		var k kept
		if err := wire.Unmarshal(body, &k); err != nil {
			return nil, fmt.Errorf("malformed list of kept sessions: %w", err)
		}
		m.noteKept(k.Keeper, k.Sessions)
		return nil, nil
	}
}

// noteKept notes that sessions which are not here are with another member.
func (m *Manager) noteKept(keeper string, ids []tiers.SessionID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	for _, id := range ids {
		if m.closed || m.sessions[id] != nil {
			continue
		}
		m.moved[id] = note{to: keeper, at: now, told: true}
	}
}
