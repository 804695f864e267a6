package strong

import (
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// A follower whose write fails just after it truncates its log accepts the leader's entries once
// its disk recovers.
func TestFailedAppendAfterTruncationIsRetried(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newFaultCluster(t, 1, 3, nil)
		defer c.stop()
		if err := c.form(t.Context()); err != nil {
			t.Fatal(err)
		}
		old := c.member(c.Leader())
		var rest []*faultMember
		for _, m := range c.members {
			if m != old {
				rest = append(rest, m)
				c.net.Partition([]string{old.ip}, []string{m.ip})
			}
		}
		for i := range 3 { // these entries are never replicated
			old.currentTier().Submit(
				t.Context(),
				tiers.Txn{Ops: []tiers.Op{create(fmt.Sprintf("/old%d", i), "", tiers.Persistent)}},
			)
		}
		for i := range 10 {
			if _, err := tiers.Do(
				t.Context(), rest[0].currentTier(),
				tiers.Txn{Ops: []tiers.Op{create(fmt.Sprintf("/new%d", i), "", tiers.Persistent)}},
			); err != nil {
				t.Fatal(err)
			}
		}
		old.disk.Set(simdisk.Faults{FailWrites: 1})
		c.net.Heal()
		begun := time.Now()
		if err := c.agree(t.Context()); err != nil {
			t.Fatal(err)
		}
		if d := time.Since(begun); d > 10*time.Second || old.disk.Faults().FailWrites != 0 {
			t.Errorf("convergence took %v with %d injected failures left, want at most 10s and 0",
				d, old.disk.Faults().FailWrites)
		}
	})
}
