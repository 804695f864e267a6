//go:build foreign

package blackbox

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/e2e/faults/internal/check"
)

const shardGroup = "/locks/group"

// runShards makes a Go client an instance of the round's shard group, and records the periods in
// which it admits requests as a primary. They are checked like the holds of a lock, so a shard must
// never have two primaries, and its tokens must increase. Changes of weight add planned moves.
func (r *round) runShards(ctx context.Context, rng *rand.Rand, n *node) {
	group := r.path(shardGroup)
	defer n.call(ctx, "shards", "leave", group)
	tenures := make(map[string]*check.Op) // by SHARD=TOKEN
	for sleep(ctx, 300*time.Millisecond) {
		if rng.IntN(20) == 0 {
			// Do not wait for a quorum, because the polls during an outage matter most.
			n.current().call(ctx, 100*time.Millisecond, "shards", "weight", group,
				fmt.Sprint(rng.IntN(3)))
		}
		sent := r.now()
		reply := n.call(ctx, "shards", "primaries", group)
		if !reply.ok() {
			continue
		}
		for _, grant := range reply.fields {
			if op := tenures[grant]; op != nil {
				op.Return, op.Status = sent, check.OK
				continue
			}
			number, token, _ := strings.Cut(grant, "=")
			tenures[grant] = &check.Op{
				Client: n.name, Kind: check.Hold, Path: group + "/shards/" + number,
				Version: r.lastNumber(response{fields: []string{token}}), Call: r.now(),
			}
		}
	}
	for _, op := range tenures {
		// Only a second confirmation proves that the tenure included the time of the first.
		if op.Status == check.OK {
			r.history.add(*op)
		}
	}
}

// checkShardProgress fails if the shard workload ran without recording any primary.
func (r *run) checkShardProgress(history check.History) {
	if r.usedShards && !slices.ContainsFunc(history,
		func(op check.Op) bool { return strings.HasPrefix(op.Path, shardGroup) }) {
		r.t.Error("no shard had a primary")
	}
}
