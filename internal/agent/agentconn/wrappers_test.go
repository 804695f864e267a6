package agentconn

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/tiers"
)

func TestWrappersForwardCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type: "offlineGuardTier",
		Wrap: func(inner tiers.Tier) tiers.Tier {
			return offlineGuardTier{Tier: inner, offline: new(offlineSessions)}
		},
		HidesFeed: "only the ZooKeeper listener uses it, which reads no feed",
	})
}
