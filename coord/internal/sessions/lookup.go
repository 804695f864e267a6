package sessions

import (
	"context"
	"fmt"
	"net"
	"slices"

	"github.com/strata-coord/strata/internal/format/membernum"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// methodLookup is a method of the peernet.Sessions protocol. The request is a session ID, and the
// response a State.
const methodLookup byte = 16

// Exists reports whether a session that the replicated tree does not contain may be alive. That is
// so if a member hosts it, or if its client could resume it: a member of this cluster has opened
// it, and none knows that it has ended. If the result is false, silent names the members that did
// not respond.
func (n *Network) Exists(
	ctx context.Context, m *Manager, id tiers.SessionID,
) (exists bool, silent []string) {
	own := m.lookup(id)
	if own == Live || m.ownsUnreplicated(ctx, id) {
		return true, nil
	}
	home, _ := id.Home()
	if _, known := n.nameOf(home); !known {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*peernet.MaxRoundTrip)
	defer cancel()
	states, silent := n.lookupAll(ctx, id)
	if slices.Contains(states, Live) || own != Ended && !slices.Contains(states, Ended) {
		return true, nil
	}
	return false, silent
}

// lookupAll asks the other members for a session's state, until one hosts it or ctx is done.
func (n *Network) lookupAll(
	ctx context.Context, id tiers.SessionID,
) (states []State, silent []string) {
	type response struct {
		member string
		state  State
		err    error
	}

	// The channel can hold all responses, so that those after the return do not block.
	members := n.members()
	responses := make(chan response, len(members))
	body, err := wire.Marshal(id)
	for _, x := range members {
		if x.Name == n.self {
			continue
		}
		silent = append(silent, x.Name)
		if err != nil {
			responses <- response{err: err}
			continue
		}
		n.client(x).Go(methodLookup, body, func(b []byte, err error) {
			r := response{member: x.Name, err: err}
			if err == nil {
				r.err = wire.Unmarshal(b, &r.state)
			}
			responses <- r
		})
	}

	for left := len(silent); left > 0 && !slices.Contains(states, Live); left-- {
		select {
		case r := <-responses:
			if r.err == nil {
				states = append(states, r.state)
				silent = slices.DeleteFunc(silent, func(name string) bool { return name == r.member })
			}
		case <-ctx.Done():
			return states, silent
		}
	}
	return states, silent
}

// lookup returns Live if this member hosts the session, and Ended if it would report that to a
// member that resumes the session; see Manager.Give.
func (m *Manager) lookup(id tiers.SessionID) State {
	member, incarnation, numbered := m.cfg.Replicated.Number()
	home, start := id.Home()
	m.mu.Lock()
	defer m.mu.Unlock()
	_, ended := m.ended[id]
	_, moved := m.moved[id]
	switch s := m.sessions[id]; {
	case s != nil && !s.closing:
		return Live
	case m.closed || !numbered:
		return Unknown
	case s != nil, ended, m.closedIDs.has(id),
		!moved && home == membernum.Home(member) && start >= incarnation:
		return Ended
	}
	return Unknown
}

// handleLookup returns the handler for the requests that lookupAll sends.
func handleLookup(m *Manager) peernet.Handler {
	return func(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
		var id tiers.SessionID
		if err := wire.Unmarshal(body, &id); err != nil {
			return nil, fmt.Errorf("malformed session lookup: %w", err)
		}
		return wire.Marshal(m.lookup(id))
	}
}
