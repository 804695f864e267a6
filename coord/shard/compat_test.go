package shard_test

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
)

// store writes znodes as release 0.3.0 does.
func (g *group) store(znodes map[string]string) {
	g.t.Helper()
	for below, value := range znodes {
		if _, err := data.Put(g.t.Context(), g.node("operator"), path+below, []byte(value)); err != nil {
			g.t.Fatal(err)
		}
	}
}

const oldSpec = `{"shards":2,"secondaries":0,"hash":"fnv1a64-xor32"}`

// An instance of release 0.3.0 does not record that it is ready, so holding the lock must suffice.
func TestShardMovesToInstanceOfPreviousRelease(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 2}, func(t *testing.T, g *group) {
		const endpoint = `{"id":"OLD","name":"old"}`
		g.store(map[string]string{"/shards": oldSpec, "/assignments/DEPARTED/0": `{"role":"primary"}`})
		var log copyLog
		a, router := g.join("a", shard.Config{Replica: log.replica("a")}), g.router()
		g.expect(router, "a:2")
		g.store(map[string]string{
			"/instances/OLD":          `{"name":"old","weight":1,"max_moves":16,"prepare_ns":60000000000,"handover_ns":5000000000}`,
			"/shards/0/secondary-OLD": endpoint, "/shards/1/secondary-OLD": endpoint,
		})
		if err := a.SetWeight(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		old := g.node("old")
		defer old.Leave()
		for _, n := range []string{"0", "1"} {
			held, err := lock.New(old, path+"/shards/"+n, lock.Identifier(endpoint)).Acquire(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer held.Release(t.Context())
		}
		g.expect(router, "old:2")
		if _, unloads := log.take(); unloads != 2 || len(g.status().Moves) > 0 {
			t.Errorf("unloaded %d copies with status %+v, want 2 and no moves", unloads, g.status())
		}
	})
}

// A coordinator of release 0.3.0 writes no seats, so an instance cannot wait for one.
func TestRetainedCopyIsDroppedUnderCoordinatorOfPreviousRelease(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 2}, func(t *testing.T, g *group) {
		var log copyLog
		g.join("a", shard.Config{Replica: log.replica("a")})
		g.expect(g.router(), "a:2")
		old := g.node("old")
		defer old.Leave()
		time.AfterFunc(time.Second, g.nodes["a"].Leave)
		term, err := lock.NewElection(old, path+"/shard-coordinator").Campaign(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer term.Resign(t.Context())
		g.store(map[string]string{"/assignments": ""})
		clustertest.Advance(clustertest.SessionTimeout + 10*time.Second)
		if _, unloads := log.take(); unloads != 2 {
			t.Errorf("unloaded %d copies without an assignment, want 2", unloads)
		}
	})
}
