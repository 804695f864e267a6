//go:build integration || long

package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

func TestShardsCommandShowsGroupsAndDrainsInstances(t *testing.T) {
	t.Parallel()
	m := startMember(t, "one", t.TempDir())
	a, err := agent.Open(t.Context(), agent.Config{Members: []string{m.addrs["members"]}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	adminFlag := "--admin=" + m.addrs["admin"]
	prints := func(pattern string, args ...string) {
		t.Helper()
		if len(args) == 0 || args[0] != "drain" { // drain connects to --members
			args = append(args, adminFlag)
		}
		want := regexp.MustCompile(pattern)
		polltest.Until(t, "output "+pattern, 50*time.Millisecond, time.Minute, func() bool {
			code, stdout, _ := runStrata(append([]string{"shards"}, args...)...)
			return code == 0 && want.MatchString(stdout)
		})
	}
	cfg := shard.Config{Spec: shard.Spec{Shards: 2}, Name: "old"}
	old, err := shard.Join(t.Context(), a, "/locks/users", cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	prints(`0 +old +\d+\n1 +old`, "/locks/users")
	cfg.Name, cfg.Replica = "slow", func(ctx context.Context, _ int, _ func()) {
		shard.Fail(ctx, errors.New("disk\x1b is full"))
	}
	slow, err := shard.Join(t.Context(), a, "/locks/users", cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer slow.Close()
	prints(`primary +old +slow +preparing +rebalance`, "/locks/users")
	prints(`"reason": "rebalance"`, "/locks/users", "-o", "json")
	prints(`slow +Replica +"disk\\x1b is full"`, "/locks/users")
	exports := func(series string) (metrics string) {
		t.Helper()
		polltest.Until(t, "the metric "+series, time.Second, time.Minute, func() bool {
			response, err := http.Get("http://" + m.addrs["admin"] + "/metrics")
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			body, _ := io.ReadAll(response.Body)
			metrics = string(body)
			return strings.Contains(metrics, series)
		})
		return metrics
	}
	exports(`strata_shard_callback_errors{group="/locks/users"} 1`)
	members := "--members=" + m.addrs["members"]
	prints(`slow is draining`, "drain", "/locks/users", "slow", members)
	prints(`slow +drained`, "/locks/users")
	prints(`slow is no longer drained`, "drain", "/locks/users", "slow", "--undo", members)
	expectFailure(t, []string{"no operator has drained"}, "shards", "drain", "/locks/users", "old",
		"--undo", members)
	prints(`slow +active`, "/locks/users")
	expectFailure(t, []string{"no instance of that name"}, "shards", "drain", "/locks/users", "x",
		members)
	prints(`^/locks/users\n$`)
	expectFailure(t, []string{"not a shard group"}, "shards", "/locks/other", adminFlag)
	expectFailure(t, []string{"want a path like /locks/users"}, "shards", "users", adminFlag)

	if code, _, stderr := runStrata("acl", "set", "/locks/users", "world:anyone:a",
		members); code != 0 {
		t.Fatalf("protecting the group failed: %s", stderr)
	}
	if metrics := exports(`strata_shard_shards{group=""} 2`); strings.Contains(metrics, `group="/`) {
		t.Errorf("the metrics name a protected group:\n%s", metrics)
	}
}
