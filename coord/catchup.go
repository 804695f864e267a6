package coord

import (
	"context"

	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/tiers"
)

// catchUp waits briefly until this member has applied the log entries that the leader has
// committed, so that the caller sees its own change of the cluster. A timeout is only logged.
func (m *member) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, peerrpc.NoLeaderTimeout)
	defer cancel()
	if err := tiers.Sync(ctx, m.strong, "/"); err != nil {
		m.log.Debug("this member has not yet applied the change that the leader committed", "err", err)
	}
}

// catchUpAgent makes the application's later reads include the commits of a cluster operation,
// unless that has failed with *result. With the roles Agent and Auto, those reads use an agent's
// cache, which the operation has bypassed. A timeout is only logged, because the agent is then
// offline.
func (n *Node) catchUpAgent(ctx context.Context, result *error) {
	conn := n.backend.agentConn()
	if conn == nil || *result != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, peerrpc.NoLeaderTimeout)
	defer cancel()
	if err := tiers.Sync(ctx, conn.Tier, tiers.OwnPath); err != nil {
		n.log.Debug("the agent's cache may lack the result of a cluster operation", "err", err)
	}
}
