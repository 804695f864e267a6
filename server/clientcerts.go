package server

import (
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/tiers"
)

// entryOf returns the internal description of a coord.Node or an agent.Agent.
func entryOf(node tiers.Provider) *apptier.Entry { return apptier.EntryOf(node.Tier()) }

// expiringCertificates lists the listeners whose connected clients have expiring certificates.
func (s *Server) expiringCertificates() (list []admin.ExpiringCertificates) {
	add := func(listener string, e certs.Expiring) {
		if e.Total > 0 {
			list = append(list,
				admin.ExpiringCertificates{Listener: listener, Total: e.Total, First: e.First})
		}
	}
	if clients := s.clients.Load(); clients != nil {
		add("zookeeper", clients.ExpiringCertificates())
	}
	if s.member != nil && s.member.node.Load() != nil {
		add("agent", entryOf(s.member.node.Load()).ExpiringAgents())
	} else if s.agent != nil && s.agent.current() != nil {
		add("agent", entryOf(s.agent.current()).ExpiringAgents())
	}
	add("admin", s.admin.monitor.Expiring())
	return list
}
