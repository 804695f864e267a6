package shard_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/shard"
)

// store writes znodes below the group's path.
func (g *group) store(znodes map[string]string) {
	g.t.Helper()
	for below, value := range znodes {
		if _, err := data.Put(g.t.Context(), g.node("operator"), path+below, []byte(value)); err != nil {
			g.t.Fatal(err)
		}
	}
}

// Release 0.3.0 stored assignments without a seat.
func TestInstanceTakesOverStoredAssignmentsWithoutSeat(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 2}, func(t *testing.T, g *group) {
		g.store(map[string]string{
			"/shards":                 `{"shards":2,"secondaries":0,"hash":"fnv1a64-xor32"}`,
			"/assignments/DEPARTED/0": `{"role":"primary"}`,
		})
		var log copyLog
		g.join("a", shard.Config{Replica: log.replica("a")})
		g.expect(g.router(), "a:2")
	})
}

// The cluster deletes the lock znodes of a group of lock.Shards after its last worker has left.
func TestGroupOfLockShardsIsRefusedWithRemedy(t *testing.T) {
	for name, znodes := range map[string]map[string]string{
		"with locks": {"/count": "2", "/members": "", "/shards/0": ""},
		"stopped":    {"/count": "2", "/members": ""},
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, shard.Spec{Shards: 2}, func(t *testing.T, g *group) {
				g.store(znodes)
				node := g.node("a")
				defer node.Leave()
				_, err := shard.Join(t.Context(), node, path, shard.Config{Spec: g.spec})
				const remedy = "stop all workers of that group, and use shard.Join at a new path"
				if !errors.Is(err, shard.ErrMismatch) || !strings.Contains(err.Error(), remedy) {
					t.Errorf("Join = %v, want ErrMismatch with %q", err, remedy)
				}
			})
		})
	}
}
