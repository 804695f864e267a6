package strong

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers/strong/internal/transport"
)

// members prepares the Raft configuration for membership changes and queries the status of other
// members.
type members struct {
	*engine
	recommitLock chan struct{}           // capacity 1; held during recommitConfig
	recommitTerm uint64                  // term of the last recommit; guarded by recommitLock
	confirm      func(raft.Server) error // appends the unchanged configuration to the log
}

func newMembers(e *engine) *members {
	return &members{
		engine: e, recommitLock: make(chan struct{}, 1),
		confirm: func(self raft.Server) error { // AddNonvoter does not demote an existing voter
			return e.await(e.raft.AddNonvoter(self.ID, self.Address, 0, e.cfg.Patience))
		},
	}
}

// recommitConfig appends the leader's current configuration to the log again. It does so once per
// term, and must be called before any membership change.
//
// If a leader fails to write a configuration entry to its disk, hashicorp/raft keeps using that
// configuration indefinitely, because an entry that was never stored is never truncated. That
// member's quorums still intersect those of the others, but they might not after one more change.
// Replicating a newer configuration entry replaces the phantom configuration.
func (m *members) recommitConfig() error {
	m.recommitLock <- struct{}{}
	defer func() { <-m.recommitLock }()
	term := m.leaderTerm()
	switch term {
	case 0:
		return fmt.Errorf("strong: change membership: %w", raft.ErrNotLeader)
	case m.recommitTerm:
		return nil
	}
	for _, s := range m.configuration().Servers {
		if string(s.ID) == m.cfg.Name {
			if err := m.confirm(s); err != nil {
				return fmt.Errorf("strong: recommit the Raft configuration: %w", err)
			}
		}
	}
	m.recommitTerm = term
	return nil
}

// retryRecommit calls recommitConfig until it succeeds or this member loses leadership.
func (m *members) retryRecommit(ctx context.Context) {
	for {
		err := m.recommitConfig()
		if err == nil || m.leaderTerm() == 0 {
			return
		}
		m.log.Debug("failed to recommit the Raft configuration; retrying", "err", err)
		if retry.Sleep(ctx, m.cfg.Heartbeat) != nil {
			return
		}
	}
}

// releaseAddress lets the member s take over an address that the Raft configuration lists for
// another member. Raft rejects duplicate addresses, so the other member's entry is changed to
// "name@host:port". Its voting status stays the same.
func (m *members) releaseAddress(s Server) error {
	for _, old := range m.configuration().Servers {
		if string(old.ID) == s.Name || string(old.Address) != s.Address {
			continue
		}
		addr := transport.Qualify(string(old.ID), s.Address)
		if err := m.await(m.raft.AddNonvoter(old.ID, addr, 0, m.cfg.Patience)); err != nil {
			return fmt.Errorf("strong: reassign address %s from member %s to member %s: %w",
				s.Address, old.ID, s.Name, err)
		}
	}
	return nil
}

func (m *members) awaitCaughtUp(ctx context.Context, name string) error {
	goal := m.raft.CommitIndex()
	for {
		s, err := m.statusOf(ctx, name)
		if err == nil && s.Applied >= goal {
			return nil
		}
		if retry.Sleep(ctx, m.cfg.Heartbeat/2) != nil {
			return errors.Join(ctxerr.Of(ctx), err)
		}
	}
}

func (e *engine) statusOf(ctx context.Context, name string) (*PeerStatus, error) {
	b, err := e.peers.Get(name).Call(ctx, methodStatus, nil)
	if err != nil {
		return nil, err
	}
	s := new(PeerStatus)
	if err := wire.Unmarshal(b, s, &s.CertificateExpired, &s.Diverged, &s.clock); err != nil {
		return nil, fmt.Errorf("member %s sent a malformed status response: %w", name, err)
	}
	return s, nil
}

// Server describes one member of the Raft configuration.
type Server struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Voter   bool   `json:"voter"`
}

func serversOf(c raft.Configuration) (ss []Server) {
	for _, s := range c.Servers {
		ss = append(ss, Server{
			Name: string(s.ID), Address: transport.HostPort(s.Address),
			Voter: s.Suffrage == raft.Voter,
		})
	}
	return ss
}
