//go:build foreign && linux

package releases

import (
	"context"
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/shard"
)

// This file records and checks a shard group whose process has crashed.

const (
	// runningGroupDir is a copy of the directory of a running instance with Role Auto. Its session
	// has the registration, the coordinator's lock and all primaries of runningGroup.
	runningGroupDir = "auto-sharded"
	runningGroup    = "/locks/running"
)

// serveRunningGroup joins runningGroup, and waits until the instance is the primary of all shards.
// It returns their fencing tokens. The caller must close the instance.
func (w *workspace) serveRunningGroup(ctx context.Context, node *coord.Node) (*shard.Instance, []int64) {
	var mu sync.Mutex
	cfg := shardConfig(4)
	tokens := make([]int64, cfg.Spec.Shards)
	cfg.Primary = func(ctx context.Context, number int, token int64, ready func()) {
		ready()
		mu.Lock()
		tokens[number] = token
		mu.Unlock()
		<-ctx.Done()
	}
	instance, err := shard.Join(ctx, node, runningGroup, cfg)
	check(w.t, err)

	var served []int64
	w.until("the instance is the primary of all shards", func() bool {
		mu.Lock()
		defer mu.Unlock()
		served = slices.Clone(tokens)
		return !slices.Contains(served, 0)
	})
	return instance, served
}

func (r *recorder) recordRunningGroup() {
	const source = "auto-running"
	node, ctx := r.openAutoRole(source, r.want.AutoAddress)
	instance, tokens := r.serveRunningGroup(ctx, node)
	r.want.ShardTokens = tokens
	check(r.t, os.CopyFS(r.path(runningGroupDir), os.DirFS(r.path(source))))
	check(r.t, instance.Close())
	check(r.t, node.Close())
}

func TestShardGroupOfEarlierReleasesResumesWithGreaterTokens(t *testing.T) {
	hasRunningGroup := func(f *fixture) bool { return f.runningGroup }
	forEachFixture(t, hasRunningGroup, func(t *testing.T, w *workspace) {
		node, ctx := w.openAutoRole(runningGroupDir, freeAddr(t))
		stored, err := shard.Inspect(ctx, node, runningGroup)
		check(t, err)
		if len(stored.Instances) != 1 || stored.Instances[0].Primaries != len(w.want.ShardTokens) {
			t.Errorf("stored instances = %+v, want one with all primaries", stored.Instances)
		}

		instance, tokens := w.serveRunningGroup(ctx, node)
		for number, previous := range w.want.ShardTokens {
			if tokens[number] <= previous {
				t.Errorf("token of shard %d = %d, want more than %d", number, tokens[number], previous)
			}
		}
		check(t, instance.Close())
	})
}
