package turns

import "github.com/strata-coord/strata/tiers"

// SetValidates sets the function behind [Node.Validates]. It is nil while the node runs no member.
func (n *Node) SetValidates(validates func(op *tiers.Op) bool) { n.validates.Store(&validates) }

// Validates reports whether submitting ops would validate a value or compile a rule, according to
// the current rules. Submit can then take arbitrarily long, so it must not be called on a goroutine
// that reads other clients' heartbeats.
func (n *Node) Validates(ops []tiers.Op) bool {
	validates := n.validates.Load()
	if validates == nil || *validates == nil {
		return false
	}
	for i := range ops {
		if (*validates)(&ops[i]) {
			return true
		}
	}
	return false
}
