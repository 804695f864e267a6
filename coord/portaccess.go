package coord

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/strata-coord/strata/internal/agent/agentserver"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/peernet"
)

// This file decides what a process without a certificate or cluster key may do on the peer port.
//
// Members trust each other, so a process that can join a cluster can bypass its ACLs. A member that
// is not configured to have peers therefore accepts none: it generates a cluster key that no other
// process has, which closes Raft, gossip, snapshots and cluster queries. Agents are admitted as
// follows, where a trusted agent may claim any identity:
//
//	                      anonymous agent    command with the local admin token
//	open to members       trusted            trusted
//	accepts no members    untrusted          trusted
//	Standalone            untrusted          super user
//	RefuseAnonymous       refused            as above

var errAnonymousFleet = errors.New("coord: instances with Role Auto cannot refuse anonymous agents, because they have no credential themselves: set Config.KeyFile, or require Config.TLS")

// acceptsNoMembers reports whether c describes a voter that no other member can join. Members of
// package coordtest are exempt, because a test can add members at any time.
func (c *Config) acceptsNoMembers() bool {
	_, simulated := c.Network.(simulatedDisk)
	expectsPeers := len(c.Join) > 0 || c.BootstrapExpect > 1 || c.fleet != nil
	admitsPeers := c.KeyFile != "" || c.TLS != TLS{} || c.InsecureMembers
	return c.Standalone || c.Role == Voter && !expectsPeers && !admitsPeers && !simulated
}

// admitsAnonymous reports whether agents need no credential, unless RefuseAnonymous is set.
func (c *Config) admitsAnonymous() bool {
	return c.KeyFile == "" && (c.TLS.Cert == "" || c.TLS.Optional)
}

// checkAlone returns an error if the member accepts no other member, but its Raft configuration
// lists one. It would otherwise wait for a quorum permanently, or never update its replicas.
func (m *member) checkAlone() error {
	var others []string
	for _, s := range m.strong.Servers() {
		if s.Name != m.cfg.Name {
			others = append(others, s.Address)
		}
	}
	if !m.alone || len(others) == 0 {
		return nil
	}
	return fmt.Errorf("coord: the data directory %s lists other members, but member %s is configured to accept none: start it with --join %s (in Go: Config.Join)",
		m.cfg.Dir, m.cfg.Name, strings.Join(others, ","))
}

var _, _ apptier.PeerPort = (*member)(nil), (*autoNode)(nil)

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
		a.Trusted = !anonymous || !m.alone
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
