package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/internal/traffic/tally"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// startShards serves the groups of a member, and stores them in dir. The caller must call stop.
func startShards(t *testing.T, node *coord.Node, dir string) (s *Shards, stop func()) {
	s = &Shards{Locks: newLocalLocks()}
	s.Locks.Sessions.Start(node)
	s.Start(tally.Below(node.Tier()))
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { s.Remember(ctx, dir, slog.New(slog.DiscardHandler)) })
	return s, func() {
		cancel()
		running.Wait()
	}
}

func listGroups(t *testing.T, s *Shards) (list api.ShardGroups) {
	t.Helper()
	w := httptest.NewRecorder()
	s.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/v1/shards?health=true", nil))
	if err := json.Unmarshal(w.Body.Bytes(), &list); err != nil {
		t.Fatalf("GET /v1/shards = %d %s, want a list", w.Code, w.Body)
	}
	return list
}

// expectUnavailable checks the values of strata_shard_unavailable_shards by label.
func expectUnavailable(t *testing.T, s *Shards, want map[string]int) {
	t.Helper()
	got := make(map[string]int)
	for label, groups := range s.LabeledGroups(t.Context()) {
		totals := shardTotals{instances: make(map[string]int), moves: make(map[string]int)}
		for _, status := range groups {
			totals.add(status)
		}
		got[label] = totals.down
	}
	if !maps.Equal(got, want) {
		t.Errorf("unavailable shards by label = %v, want %v", got, want)
	}
}

func TestStoppedGroupIsReportedUntilItIsDeleted(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c, dir := seeded.NewCluster(t, 3), t.TempDir()
		_, stop := startShards(t, c.Node(0), dir)
		defer stop()
		instances := make(map[string]*shard.Instance)
		for _, path := range []string{"/a", "/secret/b", "/z"} {
			in, err := shard.Join(t.Context(), c.Node(1), path, shard.Config{Spec: shard.Spec{Shards: 4}})
			if err != nil {
				t.Fatal(err)
			}
			defer in.Close()
			instances[path] = in
		}
		time.Sleep(2 * minScanPause) // no client lists the groups while they run
		instances["/a"].Close()
		instances["/secret/b"].Close()
		private := []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "digest", ID: "a:b"}}}
		if _, err := tiers.Do(t.Context(), c.Node(1).Tier(), tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpSetACL, Path: "/secret", ACL: private, Version: tiers.AnyVersion},
		}}); err != nil {
			t.Fatal(err)
		}

		// A member that restarts without a quorum may lack the groups, but must not forget them.
		stop()
		c.Crash(0)
		c.Isolate(0)
		c.Restart(0)
		s, stop := startShards(t, c.Node(0), dir)
		defer stop()
		time.Sleep(2 * minScanPause)
		c.Heal()
		time.Sleep(10 * time.Second)

		expectUnavailable(t, s, map[string]int{"/a": 4, "": 4, "/z": 0})
		list := listGroups(t, s)
		if want := []string{"/z", "/a"}; !slices.Equal(list.Groups, want) {
			t.Errorf("groups = %q, want %q", list.Groups, want)
		}
		if want := []string{"/a"}; !slices.Equal(list.Stopped, want) {
			t.Errorf("stopped groups = %q, want %q", list.Stopped, want)
		}
		want := []api.ShardHealth{{Path: "/z", Shards: 4, Served: 4}, {Path: "/a", Shards: 4, Failed: 4}}
		if !slices.Equal(list.Health, want) {
			t.Errorf("health = %+v, want %+v", list.Health, want)
		}
		if list.Hidden != 1 {
			t.Errorf("hidden = %d, want 1", list.Hidden)
		}

		if err := data.Delete(t.Context(), c.Node(1), "/a", data.Recursive()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * minScanPause)
		expectUnavailable(t, s, map[string]int{"": 4, "/z": 0})
		stored, err := os.ReadFile(filepath.Join(dir, shardGroupsFile))
		if want := `{"groups":["/z","/secret/b"]}`; string(stored) != want {
			t.Errorf("stored list = %s, %v, want %s", stored, err, want)
		}
	})
}

func TestRegistryKeepsRunningAndRecentlyStoppedGroups(t *testing.T) {
	t.Parallel()
	tier := memtier.New(memtier.Options{})
	defer tier.Close()
	create := func(path, spec string) {
		if _, err := data.Put(t.Context(), apptier.View{Tree: tier}, path+tableSuffix, []byte(spec)); err != nil {
			t.Fatal(err)
		}
	}
	const spec = `{"shards":1}`
	var old []string
	for i := range maxKnownGroups {
		old = append(old, fmt.Sprintf("/old/%d", i))
		create(old[i], spec)
	}
	long := "/" + strings.Repeat("x", maxKnownPath)
	create(long, spec)
	create("/recent", spec)
	create("/running", spec)
	create("/other", "")

	var g shardRegistry
	g.restore(append([]string{"", "/", "relative", old[0]}, old...))
	if !slices.Equal(g.known, old) {
		t.Fatalf("restored %d paths, want the %d valid and distinct ones", len(g.known), len(old))
	}
	g.update(t.Context(), tier, map[string]bool{"/recent": true, "/other": true, long: true})
	if !slices.Contains(g.found, shardGroup{path: long}) {
		t.Error("the running group with a long path is not listed")
	}
	g.update(t.Context(), tier, map[string]bool{"/running": true})
	want := []shardGroup{{"/running", false}, {"/recent", true}, {old[0], true}}
	if !slices.Equal(g.found[:len(want)], want) {
		t.Errorf("first groups = %v, want %v", g.found[:len(want)], want)
	}
	if len(g.found) != maxKnownGroups {
		t.Errorf("found %d groups, want %d", len(g.found), maxKnownGroups)
	}

	tier.Close()
	g.update(t.Context(), tier, nil)
	if len(g.known) != maxKnownGroups {
		t.Errorf("after failed reads, %d groups are known, want %d", len(g.known), maxKnownGroups)
	}
}

func TestGroupStoreRecoversFromFailures(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, shardGroupsFile), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	var output strings.Builder
	log := slog.New(slog.NewTextHandler(&output, nil))
	store, paths := openGroupStore(dir, log), []string{"/a"}
	os.RemoveAll(dir)
	store.save(paths)
	store.save(paths)
	for _, warning := range []string{"failed to read", "failed to save"} {
		if strings.Count(output.String(), warning) != 1 {
			t.Errorf("log = %q, want %q once", output.String(), warning)
		}
	}

	os.Mkdir(dir, 0o700)
	store.save(paths)
	if got := openGroupStore(dir, log).saved; !slices.Equal(got, paths) {
		t.Errorf("stored paths = %q, want %q", got, paths)
	}
}

func TestOrdinaryMovesAreNotFailures(t *testing.T) {
	t.Parallel()
	move := func(step, reason string) []shard.Move { return []shard.Move{{Step: step, Reason: reason}} }
	for name, c := range map[string]struct {
		status  shard.Status
		token   int64
		stopped bool
		served  int
		failed  [2]int // in two consecutive samples
	}{
		"served":   {token: 1, served: 1},
		"handover": {status: shard.Status{Moves: move("handover", "drain")}, token: 1, served: 1},

		"rebalance": {status: shard.Status{Moves: move("starting", "rebalance")}, token: 1},
		"drain":     {status: shard.Status{Moves: move("starting", "drain")}},

		"unassigned":    {failed: [2]int{0, 1}},
		"slow failover": {status: shard.Status{Moves: move("starting", "failover")}, failed: [2]int{0, 1}},
		"stalled": {
			status: shard.Status{Moves: move("starting", "stalled")}, token: 1, failed: [2]int{0, 1},
		},
		"source lost": {status: shard.Status{Moves: move("preparing", "drain")}, failed: [2]int{0, 1}},
		"failing target": {
			status: shard.Status{
				Moves: move("starting", "rebalance"), Errors: []shard.CallbackError{{Callback: "Primary"}},
			},
			failed: [2]int{0, 1},
		},

		"stopped": {stopped: true, failed: [2]int{1, 1}},
		"no capacity": {
			status: shard.Status{Shortages: []shard.Shortage{{Reason: "unserved"}}}, failed: [2]int{1, 1},
		},
	} {
		t.Run(name, func(t *testing.T) {
			c.status.Routes = []shard.Route{{Token: c.token}}
			var sample groupSample
			for i, want := range c.failed {
				sample = sampleGroup(shardGroup{stopped: c.stopped}, &c.status, sample)
				if sample.Failed != want {
					t.Errorf("sample %d has %d failed shards, want %d", i, sample.Failed, want)
				}
				if sample.Served != c.served {
					t.Errorf("sample %d has %d served shards, want %d", i, sample.Served, c.served)
				}
			}

			// The alert compares two metrics, and must agree with the console's warning.
			totals := shardTotals{moves: make(map[string]int)}
			totals.add(&c.status)
			if got := totals.down - totals.moving; got != c.failed[1] {
				t.Errorf("unavailable shards that are not moving = %d, want %d", got, c.failed[1])
			}
		})
	}
}

func TestAgentReportsPrimaryThatStaysUnready(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1)
		in, err := shard.Join(t.Context(), c.Node(0), "/locks/a", shard.Config{
			Spec:    shard.Spec{Shards: 2},
			Primary: func(ctx context.Context, _ int, _ int64, _ func()) { <-ctx.Done() },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer in.Close()
		tier := c.Agent(c.AddAgent()).Tier()
		s := &Shards{Locks: newLocalLocks()}
		s.Locks.Start(AgentContenders(tier))
		s.Start(tier)
		for i, step := range []struct {
			pause  time.Duration
			failed int
		}{{time.Second, 0}, {time.Second, 0}, {minSampleTTL, 2}, {maxSampleGap + 2*minSampleTTL, 0}} {
			time.Sleep(step.pause)
			want := []api.ShardHealth{{Path: "/locks/a", Shards: 2, Failed: step.failed}}
			if got := listGroups(t, s).Health; !slices.Equal(got, want) {
				t.Errorf("health in request %d = %+v, want %+v", i, got, want)
			}
		}
	})
}

func TestStaleRouteDoesNotHideOtherGroups(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 3, coordtest.Configure(func(_ int, cfg *coord.Config) {
			cfg.Routes = []coord.Route{
				{Prefix: "/recent", Tier: coord.TierReadonly, MaxStaleness: 3 * time.Second},
			}
		}))
		for _, path := range []string{"/recent/a", "/strong"} {
			in, err := shard.Join(t.Context(), c.Node(0), path, shard.Config{Spec: shard.Spec{Shards: 1}})
			if err != nil {
				t.Fatal(err)
			}
			defer in.Close()
		}
		s, stop := startShards(t, c.Node(1), "")
		defer stop()
		time.Sleep(time.Second)
		c.Isolate(1)
		time.Sleep(4 * time.Second)
		list := listGroups(t, s)
		if want := []string{"/strong"}; !slices.Equal(list.Groups, want) {
			t.Errorf("groups = %q, want %q", list.Groups, want)
		}
		if list.Note == "" {
			t.Error("the list omits a stale route without a note")
		}
	})
}

func TestShardIsUnderreplicatedOnlyWithoutOrdinaryMove(t *testing.T) {
	for name, c := range map[string]struct {
		secondaries int
		reason      string // of a pending move
		errors      []shard.CallbackError
		want        int
	}{
		"complete":       {secondaries: 2},
		"one lost":       {secondaries: 1, want: 1},
		"all lost":       {want: 1},
		"being replaced": {reason: "replicate", want: 1},
		"rebalance":      {reason: "rebalance"},
		"drain":          {reason: "drain"},
		"failing drain":  {reason: "drain", errors: []shard.CallbackError{{Callback: "Replica"}}, want: 1},
	} {
		t.Run(name, func(t *testing.T) {
			status := &shard.Status{
				Spec:   shard.Spec{Shards: 1, Secondaries: 2},
				Routes: []shard.Route{{Token: 1, Secondaries: make([]shard.Endpoint, c.secondaries)}},
				Errors: c.errors,
			}
			if c.reason != "" {
				status.Moves = []shard.Move{{Step: "preparing", Reason: c.reason}}
			}
			var sample groupSample
			for i, want := range []int{0, c.want} {
				sample = sampleGroup(shardGroup{}, status, sample)
				if sample.Underreplicated != want {
					t.Errorf("sample %d has %d underreplicated shards, want %d", i, sample.Underreplicated, want)
				}
			}
		})
	}
}

func TestStoredGroupOfLockShardsIsIgnored(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		node := seeded.NewCluster(t, 1).Node(0)
		s, stop := startShards(t, node, t.TempDir())
		defer stop()
		for _, path := range []string{"/old/count", "/old/members", "/old/leader", "/old/shards/0"} {
			if _, err := data.Put(t.Context(), node, path, nil); err != nil {
				t.Fatal(err)
			}
		}
		in, err := shard.Join(t.Context(), node, "/new", shard.Config{Spec: shard.Spec{Shards: 1}})
		if err != nil {
			t.Fatal(err)
		}
		defer in.Close()
		time.Sleep(2 * minScanPause)

		expectUnavailable(t, s, map[string]int{"/new": 0})
		if got, want := listGroups(t, s).Groups, []string{"/new"}; !slices.Equal(got, want) {
			t.Errorf("groups = %q, want %q", got, want)
		}
		w := httptest.NewRecorder()
		s.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/v1/shards?path=/old", nil))
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "at a new path") {
			t.Errorf("GET /v1/shards?path=/old = %d %s, want 400 with the remedy", w.Code, w.Body)
		}
	})
}
