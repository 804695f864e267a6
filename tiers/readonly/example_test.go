package readonly_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/readonly"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// laggingReplica reads an in-memory tree and reports a configurable lag. In a cluster, the strong
// tier is the replica.
type laggingReplica struct {
	readonly.Replica // the methods that this example does not call

	tree *memtier.Tier
	lag  time.Duration
}

func (r *laggingReplica) ReadLocal(q tiers.Query) (tiers.View, error) {
	return r.tree.Read(context.Background(), q)
}

func (r *laggingReplica) CaughtUp() (time.Time, bool) { return time.Now().Add(-r.lag), true }

// Reads are served locally until the replica's staleness exceeds MaxStaleness. A fresh read still
// succeeds then, because it goes to the tier that owns the tree.
func Example() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	replica := &laggingReplica{tree: tree}
	tier := readonly.New(replica, tree, readonly.Options{MaxStaleness: time.Minute})

	op := tiers.Op{Kind: tiers.OpCreate, Path: "/mode", Data: []byte("fast"), ACL: tiers.OpenACL}
	if _, err := tiers.Do(ctx, tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
		fmt.Println(err)
		return
	}
	query := tiers.Query{Path: "/mode", Want: tiers.WantData}
	v, err := tier.Read(ctx, query)
	fmt.Printf("local read: %s, error: %v\n", v.Data, err)

	replica.lag = time.Hour
	_, err = tier.Read(ctx, query)
	fmt.Println("too stale:", errors.Is(err, tiers.ErrStale))

	query.Fresh = true
	v, err = tier.Read(ctx, query)
	fmt.Printf("fresh read: %s, error: %v\n", v.Data, err)
	// Output:
	// local read: fast, error: <nil>
	// too stale: true
	// fresh read: fast, error: <nil>
}
