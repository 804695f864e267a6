package coord

import (
	"github.com/strata-coord/strata/internal/certs"
)

// expiringAgents implements apptier.Entry.ExpiringAgents.
func (n *Node) expiringAgents() certs.Expiring {
	return fromMember(n, func(m *member) certs.Expiring { return m.port.ExpiringAgents() })
}
