//go:build integration || long

package lock_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/history"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// Each of three real members is partitioned in turn. Its shards move to the others without ever
// having two owners, and the group rebalances when it returns.
func TestShardsFailOverDuringPartitions(t *testing.T) {
	withRealMembers(t, func(t *testing.T, nodes []*coord.Node, network *simnet.Net) {
		const count = 9
		ctx := t.Context()
		l := newOwnershipLog()
		var wg sync.WaitGroup
		joined, leave := context.WithCancel(ctx)
		for i, n := range nodes {
			wg.Go(func() {
				name := fmt.Sprint("m", i)
				if err := lock.NewShards(n, path, count, lock.Identifier(name)).Join(joined, 1,
					l.own(name, forever)); err != nil {
					t.Errorf("%s: Join = %v, want nil", name, err)
				}
			})
		}
		shares := func() (all [3]int) {
			now := l.owned()
			for i := range all {
				all[i] = len(now[fmt.Sprint("m", i)])
			}
			return all
		}
		<-time.After(time.Minute)
		if got := shares(); got != [3]int{3, 3, 3} {
			t.Errorf("shards per member = %v, want 3 each", got)
		}
		for i := range 3 {
			rest := []string{ip((i + 1) % 3), ip((i + 2) % 3)}
			network.Partition([]string{ip(i)}, rest)
			<-time.After(time.Minute)
			if got := shares(); got[i] != 0 || got[0]+got[1]+got[2] != count {
				t.Errorf("with m%d partitioned, shards per member = %v, want all on the others",
					i, got)
			}
			network.Heal()
			<-time.After(time.Minute)
			if got := shares(); got != [3]int{3, 3, 3} {
				t.Errorf("after m%d returned, shards per member = %v, want 3 each", i, got)
			}
		}
		leave()
		wg.Wait()
		if err := l.rec.Check(history.Options{}); err != nil {
			t.Error(err)
		}
	})
}
