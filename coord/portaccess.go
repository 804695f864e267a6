package coord

import (
	"errors"
	"net"

	"github.com/strata-coord/strata/internal/agent/agentserver"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/peernet"
)

// This file decides what a process without a certificate or cluster key may do on the peer port.
//
// Members trust each other, so a process that can join a cluster can bypass its ACLs. A member that
// [Config.acceptsNoMembers] closes Raft, gossip, snapshots and cluster queries to all processes. It
// is private if it has no setting for authenticating or trusting peers either. Where agents need no
// credential, they are admitted as follows, and a trusted agent may claim any identity:
//
//	                   anonymous agent    command with the local admin token
//	not private        trusted            trusted
//	private            untrusted          trusted
//	Standalone         untrusted          super user
//	RefuseAnonymous    refused            as above

var errAnonymousFleet = errors.New("coord: instances with Role Auto cannot refuse anonymous agents, because they have no credential themselves: set Config.KeyFile, or require Config.TLS")

// isPrivate reports whether c describes a member that trusts no other process on its peer port,
// except for commands with the local admin token.
func (c *Config) isPrivate() bool {
	return c.acceptsNoMembers() && c.KeyFile == "" && c.TLS == TLS{} && !c.InsecureMembers
}

// admitsAnonymous reports whether agents need no credential, unless RefuseAnonymous is set.
func (c *Config) admitsAnonymous() bool {
	return c.KeyFile == "" && (c.TLS.Cert == "" || c.TLS.Optional)
}

var _, _ apptier.PeerPort = (*member)(nil), (*autoNode)(nil)

// IsPrivate implements apptier.PeerPort.
func (m *member) IsPrivate() bool { return m.private }

// IsPrivate implements apptier.PeerPort.
func (*autoNode) IsPrivate() bool { return false }

// RefuseAnonymous implements apptier.PeerPort.
func (m *member) RefuseAnonymous() error {
	if !m.refusesAnonymous.Swap(true) && m.cfg.admitsAnonymous() {
		m.agents.DisconnectAll()
	}
	return nil
}

// RefuseAnonymous implements apptier.PeerPort.
func (a *autoNode) RefuseAnonymous() error {
	if a.cfg.admitsAnonymous() {
		return errAnonymousFleet
	}
	return nil
}

// identifyAgent returns the identity of the agent on connection c.
func (m *member) identifyAgent(c net.Conn) (agentserver.Agent, error) {
	subject, plaintext, err := peernet.AgentOf(c)
	if err != nil {
		return agentserver.Agent{}, err
	}
	local := peernet.LocalRoleOf(c)
	anonymous := plaintext && local == peernet.NoLocalRole && m.cfg.KeyFile == ""
	if anonymous && m.refusesAnonymous.Load() {
		return agentserver.Agent{}, peernet.ErrAnonymous
	}

	a := agentserver.Agent{Relayed: peernet.Relayed(c)}
	host, _, err := net.SplitHostPort(c.RemoteAddr().String())
	if plaintext && !m.cfg.Standalone {
		// The agent gets no identity for its address, which its remote clients would share.
		a.Trusted = !anonymous || !m.private
		if !a.Relayed {
			a.Name = host
		}
		return a, nil
	}

	a.From = host
	if !plaintext {
		a.Identities = identity.SuperUsers(m.cfg.SuperUsers).Resolve(identity.Subject(subject))
	}
	if local == peernet.LocalAdmin {
		a.Identities = append(a.Identities, identity.Super())
	}
	if !a.Relayed { // a relayed connection has the relay's IP address
		a.Identities = append(a.Identities, identity.Address(host))
	}
	return a, err
}
