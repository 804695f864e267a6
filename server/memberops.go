package server

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/api/divergence"
)

// opened returns the node, or an error while the server is starting or stopping.
func (v *memberBackend) opened() (*coord.Node, error) {
	node := v.node.Load()
	switch {
	case v.srv.stopping():
		return nil, errStopping
	case node == nil:
		return nil, errStarting
	}
	return node, nil
}

// members implements GET /v1/members.
func (v *memberBackend) members(ctx context.Context) (list []admin.MemberStatus, err error) {
	node, err := v.opened()
	if err != nil {
		return nil, err
	}
	ms, quarantined, err := v.memberList(ctx, node)
	if err != nil {
		return nil, fmt.Errorf("list members: %w", err)
	}
	var last uint64
	for _, m := range ms {
		last = max(last, m.Applied)
	}
	for _, m := range ms {
		x := admin.MemberStatus{
			Member: withoutClient(m.Member), Leader: m.Leads, Quarantined: quarantined[m.Name],
		}
		if m.Known {
			behind := last - m.Applied
			x.Behind = &behind
		}
		list = append(list, x)
	}
	return list, nil
}

// quarantinedMembers returns the names of the members that are known to be quarantined. It needs
// two sources: the probes cover only voters, and the comparison of checksums is less frequent and
// stops when this member is quarantined.
func (v *memberBackend) quarantinedMembers(node *coord.Node) map[string]bool {
	names := make(map[string]bool)
	if q := v.quorum(); q != nil {
		for _, x := range q.Unavailable {
			names[x.Name] = x.Quarantined()
		}
	}
	if c := node.Status().Checksum; c != nil {
		names[node.Name()] = c.State == divergence.Diverged
		for _, name := range c.Quarantined {
			names[name] = true
		}
	}
	return names
}

// upgradeStatus converts the feature level status for the admin API.
func upgradeStatus(u coord.Upgrade) *admin.Upgrade {
	return &admin.Upgrade{Level: u.Level, Newest: u.Newest, Waits: append([]string{}, u.Waits...)}
}
