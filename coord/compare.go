package coord

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/tiers/strong"
)

// CompareMembers compares the replicated trees of all members at one log index, and lists up to
// maxPaths paths that differ, regardless of their ACLs. It needs no quorum, does not pause writes,
// and works on a quarantined member. Members that cannot be compared are reported in the result.
//
// It returns [ErrNotMember] on an agent, and otherwise the errors of [strong.Tier.Compare].
func (n *Node) CompareMembers(ctx context.Context, maxPaths int) (*strong.Comparison, error) {
	if n.forwards() && memberOf(n) == nil { // a member that is not ready can still compare
		r, err := n.forward(ctx, forwardRequest{Op: forwardCompare, MaxPaths: maxPaths}, nil)
		return r.Comparison, err
	}
	m, err := asMember(ctx, n, "compare the members")
	if err != nil {
		return nil, err
	}
	report, err := m.strong.Compare(ctx, maxPaths)
	if err != nil {
		return nil, fmt.Errorf("coord: %w", err)
	}
	return report, nil
}
