//go:build !race

package strong

import (
	"context"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers"
)

// cost is the average cost of one request, summed over three members and the simulated network.
type cost struct{ entries, logBytes, allocs, allocBytes float64 }

// The test limits the cost of the hot paths. It runs on fake time, so the results do not depend on
// the speed of the machine. Raise a budget only after `bench/run compare` shows that the change
// does not reduce throughput.
func TestRequestCostsStayWithinBudget(t *testing.T) {
	value := strings.Repeat("x", 100)
	for _, test := range []struct {
		name   string
		depth  int
		op     tiers.Op // Kind 0 is a linearizable read
		budget cost
	}{
		{"single write", 1, set("/key", value), cost{1, 160, 400, 30_000}},
		{"pipelined writes", 512, set("/key", value), cost{0.004, 130, 5.5, 2700}},
		{"single read", 1, tiers.Op{}, cost{0, 0, 52, 4500}},
		{"pipelined reads", 512, tiers.Op{}, cost{0, 0, 2.5, 800}},
		{"rejected write", 1, create("/key", value, 0), cost{0, 0, 65, 6200}},
	} {
		t.Run(test.name, func(t *testing.T) {
			withFollower(t, func(t *testing.T, c *cluster, m *member, id tiers.SessionID) {
				c.net.SetDelay(100*time.Microsecond, 100*time.Microsecond)
				m.do(t, id, create("/key", value, 0))
				txn := tiers.Txn{Session: id, Ops: []tiers.Op{test.op}}
				query := tiers.Query{Path: "/key", Want: tiers.WantData, Session: id}
				round := func() {
					var last *tiers.Pending
					for range test.depth {
						if test.op.Kind == 0 {
							last = m.tier.Follow(context.Background(), query, last)
						} else {
							last = m.tier.Submit(context.Background(), txn)
						}
					}
					<-last.Done()
				}
				got, want := measure(t, c.leader(""), test.depth, round), test.budget
				for range 2 { // one measurement can include the buffers of a new connection
					again := measure(t, c.leader(""), test.depth, round)
					if again.allocBytes < got.allocBytes {
						got = again
					}
				}
				if got.entries > want.entries || got.logBytes > want.logBytes ||
					got.allocs > want.allocs || got.allocBytes > want.allocBytes {
					t.Errorf("cost per request is %+.4v, budget is %+v", got, want)
				}
			})
		})
	}
}

// measure returns the cost per request of round, which makes depth requests.
func measure(t *testing.T, leader *member, depth int, round func()) cost {
	const rounds = 100
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	round()
	first := leader.tier.raft.LastIndex()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range rounds {
		round()
	}
	runtime.ReadMemStats(&after)
	last, logBytes := leader.tier.raft.LastIndex(), 0
	for index := first + 1; index <= last; index++ {
		var entry raft.Log
		if err := leader.stores.Log.GetLog(index, &entry); err != nil {
			t.Fatal(err)
		}
		logBytes += len(entry.Data)
	}
	n := float64(rounds * depth)
	return cost{
		entries: float64(last-first) / n, logBytes: float64(logBytes) / n,
		allocs:     float64(after.Mallocs-before.Mallocs) / n,
		allocBytes: float64(after.TotalAlloc-before.TotalAlloc) / n,
	}
}
