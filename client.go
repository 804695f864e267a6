package strata

import (
	"context"
	"time"

	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// Client is an application's handle on a cluster. *coord.Node, in any role, and *agent.Agent
// implement it, and every recipe accepts it: packages lock, shard, discovery, config and data. Use
// it for code that works with both an embedded member and an agent.
//
// Each recipe declares its parameter as the subset of Client that it needs, such as lock.Node or
// [tiers.Provider]. No conversion is necessary.
type Client interface {
	// Tier returns the low-level interface to the cluster's znodes.
	Tier() tiers.Tier
	// Session returns the session that the recipes share. It is opened on first use, and replaced
	// after it has ended.
	Session(ctx context.Context) (*session.Session, error)
	// NewSession opens an additional session, which lasts until it or the client is closed.
	NewSession(ctx context.Context, timeout time.Duration) (*session.Session, error)
}
