package coord

import (
	"sync/atomic"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/tiers"
)

func TestWatcherRecorderForwardsCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type: "watcherRecorder",
		Wrap: func(inner tiers.Tier) tiers.Tier {
			return watcherRecorder{inner, new(atomic.Pointer[tiers.Watcher])}
		},
	})
}
