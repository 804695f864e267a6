package apptier

import (
	"net"
	"net/netip"

	"github.com/strata-coord/strata/tiers"
)

// The optional capabilities of a node that service discovery uses.
type (
	// DiscoveryReporter is implemented by coord.Node.
	DiscoveryReporter interface {
		// DiscoveryErr returns nil once the node's view of the eventual routes can be trusted.
		DiscoveryErr() error
	}
	// Dialer is implemented by agent.Agent.
	Dialer interface {
		// From returns the address under which the cluster sees the node.
		From() netip.Addr
	}
	// Listener is implemented by coord.Node.
	Listener interface {
		// Addr returns the address to which the node is bound, or nil.
		Addr() net.Addr
	}
)

// View is a node with another tier, such as one with a caller's ACL identities. It still reports
// the node's outages, which a wrapper of only the tier would hide.
type View struct {
	Node tiers.Provider // if nil, no outage is reported
	Tree tiers.Tier
}

var (
	_ tiers.QuorumReporter = View{}
	_ DisconnectReporter   = View{}
	_ DiscoveryReporter    = View{}
)

// As returns a view of node with additional ACL identities; see tiers.As.
func As(node tiers.Provider, ids ...tiers.Identity) View {
	return View{node, tiers.As(node.Tier(), ids...)}
}

// Tier implements tiers.Provider.
func (v View) Tier() tiers.Tier { return v.Tree }

// Alone implements tiers.QuorumReporter.
func (v View) Alone() bool { return tiers.Alone(v.Node) }

// Disconnected implements [DisconnectReporter].
func (v View) Disconnected() bool { return v.Node != nil && Disconnected(v.Node) }

// DiscoveryErr implements [DiscoveryReporter].
func (v View) DiscoveryErr() error {
	if r, ok := v.Node.(DiscoveryReporter); ok {
		return r.DiscoveryErr()
	}
	return nil
}

// Disconnected reports whether node is an agent that has no member, and has found none with a
// quorum.
func Disconnected(node tiers.Provider) bool {
	var source any = node
	if entry := EntryOf(node.Tier()); entry != nil {
		source = entry.Conn
	}
	reporter, ok := source.(DisconnectReporter)
	return ok && reporter.Disconnected()
}
