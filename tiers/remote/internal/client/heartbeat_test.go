package client

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestHeartbeatsAreSentTogether(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		for _, timeout := range []time.Duration{noTimeout, 10 * time.Second, time.Second} {
			at, x := make(map[time.Time]bool), new(sessionTable)
			x.init(nil)
			x.add(&heldSession{holder: true, lease: tiers.Lease{Timeout: timeout}})
			for range 10 {
				wait := x.delay()
				if wait <= 0 || wait > maxHeartbeatDelay ||
					wait > max(timeout/50, minHeartbeatDelay) {
					t.Errorf("timeout %v: delay() = %v, want positive and within the heartbeat bounds",
						timeout, wait)
				}
				at[time.Now().Add(wait)] = true
				<-time.After(time.Millisecond)
			}
			if len(at) != 1 {
				t.Errorf("timeout %v: send times = %v, want one shared time", timeout, at)
			}
			<-time.After(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
		}
	})
}
