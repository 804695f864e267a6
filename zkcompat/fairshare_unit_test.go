package zkcompat

import (
	"testing"
	"time"
)

func TestClosingBusyConnectionRaisesInFlightLimitOfOthers(t *testing.T) {
	var shares fairShare
	shares.init()
	conns := make([]conn, 4)
	for _, elapsed := range []time.Duration{0, activityPeriod} {
		for i := range conns {
			conns[i].receivedAt = shares.start.Add(elapsed)
			shares.markActive(&conns[i])
		}
	}
	for i, step := range []struct {
		requests uint64
		want     int32
	}{{minShare - 1, sharedSlots / 4}, {minShare, sharedSlots / 3}, {minShare, sharedSlots / 2}} {
		if shares.release(&conns[i], step.requests); shares.each.Load() != step.want {
			t.Errorf("share after %d closes is %d, want %d", i+1, shares.each.Load(), step.want)
		}
	}
}
