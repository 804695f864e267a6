package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

func TestHeartbeatsAreSentTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, timeout := range []time.Duration{noTimeout, 10 * time.Second, time.Second} {
			at, x := make(map[time.Time]bool), new(sessionTable)
			x.init(nil)
			x.add(&heldSession{holder: true, lease: tiers.Lease{Timeout: timeout}})
			for range 10 {
				wait := x.delay()
				if wait <= 0 || wait > maxHeartbeatDelay ||
					wait > max(timeout/50, minHeartbeatDelay) {
					t.Errorf("with a timeout of %v they wait for %v", timeout, wait)
				}
				at[time.Now().Add(wait)] = true
				<-time.After(time.Millisecond)
			}
			if len(at) != 1 {
				t.Errorf("with a timeout of %v: %v", timeout, at)
			}
			<-time.After(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
		}
	})
}
