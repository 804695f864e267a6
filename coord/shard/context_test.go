package shard_test

import (
	"context"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/lease/leasectx"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
)

func TestErrOfShardContextsChecksLease(t *testing.T) {
	for _, name := range []string{"primary", "request"} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, shard.Spec{Shards: 1}, func(t *testing.T, g *group) {
				node := g.node("a")
				defer node.Leave()
				table := node.Starvable()
				primaries := make(chan context.Context, 1)
				instance, err := shard.Join(t.Context(), node, path, shard.Config{
					Spec: g.spec, Name: "a", Addr: "a:1",
					Primary: func(ctx context.Context, _ int, _ int64, ready func()) {
						select {
						case primaries <- ctx:
						default:
						}
						ready()
						<-ctx.Done()
					}})
				if err != nil {
					t.Fatal(err)
				}
				defer instance.Close()
				defer table.Resume()
				clustertest.Advance(5 * time.Second)

				ctx := <-primaries
				if name == "request" {
					var done func()
					if ctx, done, err = instance.Admit(t.Context(), "key", 0); err != nil {
						t.Fatal(err)
					}
					defer done()
				}
				if !leasectx.HeldBy(ctx) {
					t.Error("HeldBy = false, want true")
				}
				table.Starve(time.Now().Add(clustertest.SessionTimeout))
				clustertest.Advance(9500 * time.Millisecond)
				if ctx.Err() == nil {
					t.Error("Err() after the deadline = nil, want an error")
				}
			})
		})
	}
}
