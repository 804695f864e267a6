package large

import (
	"context"

	"github.com/strata-coord/strata/internal/recipe/chunkgc"
	"github.com/strata-coord/strata/tiers"
)

// Tree gives the garbage collector access to the znodes on the Raft leader.
type Tree interface {
	// ReadLocal reads the member's local replica, which advances in commit order.
	ReadLocal(q tiers.Query) (tiers.View, error)
	Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending
}

// Collector garbage-collects unreferenced chunks. It runs on the Raft leader and is not safe for
// concurrent use. Unlike the collector that package coord runs, it applies no memory budget.
type Collector struct{ gc *chunkgc.Collector }

// NewCollector returns a Collector for tree.
func NewCollector(tree Tree) *Collector { return &Collector{chunkgc.NewCollector(tree, nil)} }

// Forget discards the Collector's state, so that unreferenced chunks are kept for the full ten
// minutes again. Call it when the member's leadership has been interrupted.
func (c *Collector) Forget() { c.gc.Forget() }

// Collect deletes the chunks that have been unreferenced for long enough, and returns the number of
// deleted znodes. If a value is written during the call, its chunks are left for the next call.
func (c *Collector) Collect(ctx context.Context) (deleted int, err error) {
	return c.gc.Collect(ctx)
}
