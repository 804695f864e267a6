package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
)

// inSync is the znode that lists the replicas that have all acknowledged writes of a shard, like
// Kafka's in-sync replica set. Strata knows which instances have loaded a shard, but not which of
// them have missed a write. The set is empty until the shard first accepts writes.
type inSync struct {
	Token    int64 // of the latest primary; earlier ones cannot change the set
	Replicas []replicaRef
}

func inSyncPath(n int) string { return fmt.Sprint("/store/in-sync/", n) }

func readInSync(ctx context.Context, node strata.Client, n int) ([]replicaRef, error) {
	value, _, err := data.Get(ctx, node, inSyncPath(n))
	if errors.Is(err, strata.ErrNoNode) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var set inSync
	err = json.Unmarshal(value, &set)
	return set.Replicas, err
}

// updateInSync replaces the set of shard n with the result of change, and returns that result. It
// fails if a primary with a higher token has called it.
func updateInSync(ctx context.Context, node strata.Client, n int, token int64,
	change func([]replicaRef) []replicaRef,
) ([]replicaRef, error) {
	var set inSync
	_, err := data.Update(ctx, node, inSyncPath(n), func(value []byte, exists bool) ([]byte, error) {
		set = inSync{}
		if exists {
			if err := json.Unmarshal(value, &set); err != nil {
				return nil, err
			}
		}
		if set.Token > token {
			return nil, errors.New("the shard has a newer primary")
		}
		set = inSync{token, change(set.Replicas)}
		return json.Marshal(set)
	})
	return set.Replicas, err
}
