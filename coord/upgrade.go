package coord

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/coord/internal/peerrpc"
)

// ErrCantFollow indicates that some members do not support the feature level that an upgrade would
// raise the cluster to.
var ErrCantFollow = peerrpc.ErrCantFollow

// Upgrade is where the cluster stands between two releases.
//
// A cluster does what all its members understand: that is its level, of which release 0.1.0 knows
// the first, 0. What a later release brings begins when the level is raised, and from then on no
// member can go back to an earlier release.
type Upgrade struct {
	Level int `json:"level"` // of the cluster, as far as this member has applied
	// Newest is the highest level that a member knows.
	Newest int `json:"newest"`
	// Waits says of each member that keeps the cluster from Newest why it does.
	Waits []string `json:"waits,omitempty"`
}

// Outlook tells the cluster's level, and whether it can be raised, as far as this member knows.
func (n *Node) Outlook() Upgrade { return of(n, (*member).outlook) }

func (m *member) outlook() Upgrade { return Upgrade(m.upgrader.Outlook()) }

// Upgrade raises the cluster to the newest level that its members know. There is no way back: from
// then on members of earlier releases can't take part. It may be asked of any member. If all is
// done already, it changes nothing. Errors: ErrCantFollow, with the members and what to do;
// tiers.ErrReconfigInProgress; tiers.ErrUnavailable without a leader; tiers.ErrUnknownOutcome: the
// leader was lost meanwhile: ask again, which does no harm.
func (n *Node) Upgrade(ctx context.Context) (Upgrade, error) {
	m, err := n.asMember("upgrade the cluster")
	if err != nil {
		return Upgrade{}, err
	}
	_, err = m.leader.Do(ctx, &peerrpc.LeaderCall{
		Method: peerrpc.MethodUpgrade, Request: &membership.UpgradeRequest{},
		Local: func(ctx context.Context) *peerrpc.Reply { return m.upgrader.Raise(ctx, nil) },
		Before: func() error { // a leader of 0.1.0 would not understand the question
			if u := m.upgrader.Outlook(); len(u.Waits) > 0 {
				return membership.BlockedError(u)
			}
			return nil
		},
	})
	if err != nil {
		return m.outlook(), fmt.Errorf("coord: upgrade the cluster: %w", err)
	}
	m.catchUp(ctx)
	return m.outlook(), nil
}
