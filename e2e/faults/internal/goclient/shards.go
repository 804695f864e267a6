package main

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"time"

	"github.com/strata-coord/strata/coord/shard"
)

// executeShards implements the requests for a shard group, which it joins on the first request.
func (d *driver) executeShards(ctx context.Context, op, path string, args []string) ([]string, error) {
	entry, joined := d.groups.Load(path)
	if !joined {
		if op == "leave" {
			return nil, nil
		}
		instance, err := shard.Join(ctx, d.node, path, shard.Config{
			Spec: shard.Spec{Shards: 6, Secondaries: 1}, PrepareTimeout: 5 * time.Second,
			Logger: slog.Default(),
		})
		if err != nil {
			return nil, err
		}
		if entry, joined = d.groups.LoadOrStore(path, instance); joined {
			_ = instance.Close() // a concurrent request has joined too
		}
	}
	instance := entry.(*shard.Instance)
	switch op {
	case "leave":
		d.groups.Delete(path)
		return nil, instance.Close()
	case "weight":
		weight, err := strconv.Atoi(args[0])
		if err != nil {
			return nil, err
		}
		return nil, instance.SetWeight(ctx, weight)
	}
	var grants []string
	seen := make(map[shard.Grant]bool)
	for key := range 64 { // these keys cover all shards
		if admitted, done, err := instance.Admit(ctx, strconv.Itoa(key), 0); err == nil {
			if grant, _ := shard.FromContext(admitted); !seen[grant] {
				seen[grant] = true
				grants = append(grants, fmt.Sprintf("%d=%d", grant.Shard, grant.Token))
			}
			done()
		}
	}
	return grants, nil
}
