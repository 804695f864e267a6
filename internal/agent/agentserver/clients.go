package agentserver

import (
	"cmp"
	"net"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/tiers"
)

// describeAgent returns the part of a description that all sessions of an agent connection share.
// local is the address that the agent has claimed, which matters only behind a relay.
func describeAgent(peer net.Addr, who *Agent, local string) sessioninfo.Description {
	d := sessioninfo.Description{
		Agent: peer.String(), AgentIdentity: sessioninfo.Describe("", who.Identities).Identity,
	}
	if who.Relayed {
		d.Agent, d.Relay = local, peer.String()
	}
	return d.Bounded()
}

// describeClient adds an agent's claim to the description of the agent.
func (ac *agentConn) describeClient(c *protocol.ClientClaim) sessioninfo.Description {
	d := ac.description
	d.Client, d.Identity, d.OtherIdentities, d.Tag = c.Address, c.Identity, c.OtherIdentities, c.Tag
	if c.Own {
		d.Client, d.Identity = d.Agent, cmp.Or(d.Identity, d.AgentIdentity)
	}
	return d
}

// newClient returns the record for a session that the agent opens or attaches.
func (ac *agentConn) newClient(c *protocol.ClientClaim) *sessioninfo.Record {
	r := sessioninfo.NewRecord(ac.describeClient(c), nil)
	r.FixedTimeout = c.FixedTimeout
	r.SetWatches(int(c.Watches - 1))
	return r
}

// updateClients applies the updates for the sessions that are attached on this connection.
func (ac *agentConn) updateClients(updates []protocol.ClientUpdate) {
	for i := range updates {
		u := &updates[i]
		ac.mu.Lock()
		attachment, held := ac.held[tiers.SessionID(u.Session)]
		r := ac.leases[attachment].client
		ac.mu.Unlock()
		if held {
			r.Set(ac.describeClient(&u.Client))
			r.SetWatches(int(u.Client.Watches - 1))
		}
	}
}
