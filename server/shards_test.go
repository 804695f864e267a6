package server

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

func TestFleetReportsStoppedShardGroups(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		all, stop := startServedFleet(t, simnet.New(1))
		defer stop()
		voter, other := all[0], all[3]
		for _, path := range []string{"/billing/users", "/private/users"} {
			in, err := shard.Join(t.Context(), other, path, shard.Config{Spec: shard.Spec{Shards: 2}})
			mustDo(t, "join "+path, err)
			time.Sleep(3 * time.Second) // until the voters have scanned
			mustDo(t, "leave "+path, in.Close())
		}
		_, err := tiers.Do(t.Context(), other.Tier(), tiers.Txn{Ops: []tiers.Op{{
			Kind: tiers.OpSetACL, Path: "/private", Version: tiers.AnyVersion,
			ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "digest", ID: "a:b"}}},
		}}})
		mustDo(t, "restrict /private", err)
		time.Sleep(2 * time.Second)

		for _, x := range []servedInstance{voter, other} {
			x.expect(t, "change", "GET", "/v1/shards", `"stopped":\["/private/users","/billing/users"]`)
			x.expect(t, "read", "GET", "/v1/shards?health=true",
				`"stopped":\["/billing/users"],"health":\[{"path":"/billing/users",[^}]*"failed":2}]`)
			x.expect(t, "read", "GET", "/v1/shards?health=maybe", `^400`)
		}
		voter.expect(t, "read", "GET", "/metrics",
			`unavailable_shards{group=""} 2\n\w+{group="/billing/users"} 2\n`)
	})
}

func TestShardsAreUnknownWithoutQuorum(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		network := simnet.New(1)
		all, stop := startServedFleet(t, network)
		defer stop()
		voter := all[0]
		in, err := shard.Join(t.Context(), voter, "/locks/users", shard.Config{Spec: shard.Spec{Shards: 2}})
		mustDo(t, "join the group", err)
		defer in.Close()
		time.Sleep(10 * time.Second)
		voter.expect(t, "read", "GET", "/v1/shards?health=true", `"served":2,"failed":0}]}`)
		voter.expect(t, "read", "GET", "/metrics", `unavailable_shards{group="/locks/users"} 0`)

		network.Down(all[1].host)
		network.Down(all[2].host)
		time.Sleep(30 * time.Second)
		voter.expect(t, "read", "GET", "/v1/shards?health=true", `^200 {"groups":\["/locks/users"],"stale":true}`)
		voter.expect(t, "read", "GET", "/v1/shards?path=/locks/users", `^200 .*"stale":true}`)
		if groups := voter.srv.api.shards.LabeledGroups(t.Context()); len(groups) > 0 {
			t.Errorf("groups with metrics = %v, want none", groups)
		}
	})
}
