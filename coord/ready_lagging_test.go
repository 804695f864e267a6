package coord

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

func TestLaggingMemberIsNotReady(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, 1, 3, nil)
		c.startAll()
		defer c.close()
		slow, other := c.members[0].current(), c.members[1].current()
		if slow.Status().Leader == slow.Name() {
			slow, other = other, slow
		}
		resume := make(chan struct{})
		hangStateMachine(t, slow.Tier(), resume)
		if _, err := tiers.Do(t.Context(), other.Tier(),
			tiers.Txn{Ops: []tiers.Op{create("/a", tiers.Persistent)}}); err != nil {
			t.Fatal(err)
		}
		polltest.Until(t, "read-only mode", 10*time.Millisecond, 6*time.Second, slow.ReadOnly)
		if slow.ReadyErr() == nil {
			t.Error("ReadyErr() = nil, want an error")
		}
		if a, b := slow.Status().Lagging, other.Status().Lagging; !a || b {
			t.Errorf("Status().Lagging = %v at the slow member and %v at another, want true and false",
				a, b)
		}
		if !slow.QuorumLost() {
			t.Error("QuorumLost() = false, want true, so that agents fail over")
		}
		if err := other.QuorumErr(); err != nil {
			t.Errorf("QuorumErr() = %v at a healthy member", err)
		}
		close(resume)
		polltest.Until(t, "recovery", 10*time.Millisecond, time.Second, func() bool {
			return slow.QuorumErr() == nil
		})
	})
}
