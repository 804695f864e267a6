package agent

import (
	"context"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// The tier of this member cannot read several paths in one request. The separate reads must all
// stay between the preceding and the following write.
func TestMultiReadIsSplitIfMemberCannotReadParts(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.do(create("/a", "0"))
		a := c.open(Config{}).Tier()
		if tiers.ReadsParts(a) {
			t.Fatal("ReadsParts = true, want false")
		}
		write := func(data string) *tiers.Pending {
			return a.Submit(context.Background(), tiers.Txn{Ops: []tiers.Op{set("/a", data)}})
		}
		part := tiers.Part{Path: "/a", Want: tiers.WantData}
		q := tiers.Query{Parts: []tiers.Part{part, part}}
		read := tiers.FollowParts(t.Context(), a, q, write("1"), func(i int, v tiers.View, err error) {
			if err != nil || string(v.Data) != "1" {
				t.Errorf("part %d = %q, %v; want 1", i, v.Data, err)
			}
		})
		<-write("2").Done()
		<-read.Done()
	})
}
