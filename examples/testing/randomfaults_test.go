//go:build long

package invoices

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/coordtest"
)

func TestWorkersIssueNoDuplicatesUnderRandomFaults(t *testing.T) {
	t.Log("add -tags long to the replay command below")
	synctest.Test(t, func(t *testing.T) {
		c := coordtest.NewCluster(t, 3, coordtest.Seed(1))
		store := slowStore{newStore(), 5 * time.Second}
		var issued sync.Map
		for i := range 3 {
			c.Go(i, func(ctx context.Context) {
				for ctx.Err() == nil {
					if number, err := Issue(ctx, c.Node(i), store); err != nil {
						time.Sleep(time.Second)
					} else if _, seen := issued.LoadOrStore(number, true); seen {
						t.Errorf("%v %d", errDuplicate, number)
					}
				}
			})
		}
		c.RandomFaults(time.Minute)
		if _, ok := issued.Load(int64(2)); !ok {
			t.Error("the workers made too little progress")
		}
	})
}
