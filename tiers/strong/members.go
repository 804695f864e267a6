package strong

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers/strong/internal/transport"
)

// members confirms raft's configuration before it is changed, and asks the other members for their
// status.
type members struct {
	*engine
	recommitLock chan struct{}           // capacity 1; held while the configuration is restated
	recommitTerm uint64                  // the term in which it was. Guarded by restating
	confirm      func(raft.Server) error // puts the configuration into the log once more
}

func newMembers(e *engine) *members {
	return &members{
		engine: e, recommitLock: make(chan struct{}, 1),
		confirm: func(self raft.Server) error { // which keeps its vote by this
			return e.await(e.raft.AddNonvoter(self.ID, self.Address, 0, e.cfg.Patience))
		},
	}
}

// restate puts the leader's configuration into the log once more, once in each term and before any
// change of it.
//
// When a leader can't write a change, raft goes by that all the same, and for ever: what was never
// written is never cut off. Such a member's majorities still meet those of the others, but not
// after the next change. A later configuration is what ends it.
func (m *members) recommitConfig() error {
	m.recommitLock <- struct{}{}
	defer func() { <-m.recommitLock }()
	term := m.leaderTerm()
	switch term {
	case 0:
		return fmt.Errorf("strong: change the members: %w", raft.ErrNotLeader)
	case m.recommitTerm:
		return nil
	}
	for _, s := range m.configuration().Servers {
		if string(s.ID) == m.cfg.Name {
			if err := m.confirm(s); err != nil {
				return fmt.Errorf("strong: confirm who the members are: %w", err)
			}
		}
	}
	m.recommitTerm = term
	return nil
}

// restateSoon calls restate, until it succeeds or the term ends.
func (m *members) retryRecommit(ctx context.Context) {
	for {
		err := m.recommitConfig()
		if err == nil || m.leaderTerm() == 0 {
			return
		}
		m.log.Debug("trying again", "err", err)
		select {
		case <-ctx.Done():
			return
		case <-time.After(m.cfg.Heartbeat):
		}
	}
}

// releaseAddress frees s.Address for s if the configuration lists it for another member, because
// Raft rejects duplicate addresses. That member keeps its suffrage under a qualified address.
func (m *members) releaseAddress(s Server) error {
	for _, old := range m.configuration().Servers {
		if string(old.ID) == s.Name || string(old.Address) != s.Address {
			continue
		}
		addr := transport.Qualify(string(old.ID), s.Address)
		if err := m.await(m.raft.AddNonvoter(old.ID, addr, 0, m.cfg.Patience)); err != nil {
			return fmt.Errorf("strong: reassign %s from %s to %s: %w", s.Address, old.ID, s.Name, err)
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
		select {
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), err)
		case <-time.After(m.cfg.Heartbeat / 2):
		}
	}
}

func (e *engine) statusOf(ctx context.Context, name string) (*PeerStatus, error) {
	b, err := e.peers.Get(name).Call(ctx, methodStatus, nil)
	if err != nil {
		return nil, err
	}
	s := new(PeerStatus)
	if err := wire.Unmarshal(b, s, &s.CertificateExpired); err != nil {
		return nil, fmt.Errorf("malformed status of %s: %w", name, err)
	}
	return s, nil
}

// Server is one line of raft's configuration.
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
