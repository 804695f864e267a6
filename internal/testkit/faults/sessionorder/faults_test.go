package sessionorder

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestPartitionExemptsOnlyMinorityUntilItRejoins(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		n := nemesis{run: &run{scenario: Scenario{Members: 3}, start: time.Now()}}
		expect := func(when string, member int, want bool) {
			t.Helper()
			if got := n.partitionedSince(member) != 0; got != want {
				t.Errorf("%s: member %d is exempt = %v, want %v", when, member, got, want)
			}
		}
		for range 2 {
			n.recordPartition(links([]int{0}, []int{1, 2}))
			<-time.After(time.Minute)
			expect("during the partition", 0, true)
			expect("during the partition", 1, false)
			n.healed = n.now()
			<-time.After(rejoinTime / 2)
			expect("just after the partition", 0, true)
			<-time.After(rejoinTime)
			expect("after rejoinTime", 0, false)
		}
	})
}
