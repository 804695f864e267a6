package agentclient

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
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

func TestSessionSurvivesWhileHeartbeatSenderCannotRun(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const timeout = 10 * time.Second
		c := newTestCluster(t, 1, memtier.Options{}).client()
		granted, err := c.sessions.Open(t.Context(), timeout, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		var stalled sessionTable // without its goroutine
		stalled.init(c)
		stalled.add(&heldSession{holder: true, lease: granted})

		for start := time.Now(); time.Since(start) < 3*timeout; time.Sleep(time.Second) {
			stalled.Touch(granted.ID)
		}
		txn := tiers.Txn{Session: granted.ID, Ops: []tiers.Op{create("/a", tiers.Ephemeral)}}
		if _, err := tiers.Do(t.Context(), c, txn); err != nil {
			t.Errorf("create after three timeouts = %v, want nil", err)
		}
	})
}
