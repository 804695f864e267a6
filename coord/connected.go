package coord

import (
	"github.com/strata-coord/strata/internal/certs"
)

// expiringAgents implements apptier.Entry.ExpiringAgents.
func (n *Node) expiringAgents() certs.Expiring {
	return fromMember(n, func(m *member) certs.Expiring { return m.port.ExpiringAgents() })
}

// followers implements apptier.Entry.Followers.
func (n *Node) followers() map[string]bool {
	return fromMember(n, func(m *member) map[string]bool { return m.strong.Followers() })
}
