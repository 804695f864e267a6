package coord

import (
	"reflect"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
)

func (n *Node) member() *member { return memberOf(n) }

// SetGossipParts gives the tests in package coord_test access to Config.gossipParts.
func SetGossipParts(c *Config, f func(*eventual.Config)) { c.gossipParts = f }

// MemberTier returns the tree of the node's own member, or nil unless that serves eventual routes.
// With Role Auto, Node.Tier may use another instance's member instead.
func MemberTier(n *Node) tiers.Tier {
	if m := n.member(); m != nil && m.discoveryErr() == nil {
		return m.tier
	}
	return nil
}

// SetIssuedSessionIDs makes the node's member act as if it had opened that many sessions. No
// session may be opened concurrently.
func SetIssuedSessionIDs(n *Node, issued uint32) {
	field := reflect.ValueOf(n.member().sessions).Elem().FieldByName("issued")
	*(*uint32)(field.Addr().UnsafePointer()) = issued
}
