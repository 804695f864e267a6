//go:build foreign && linux

package releases

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/internal/jute"
)

// The cluster starts twice: on the release's files, and on files that the current binary has
// written to. The first start raises a feature level below oldestLevel, without "strata upgrade".
func TestClusterKeepsDataWrittenByEarlierReleases(t *testing.T) {
	forEachFixture(t, anyFixture, func(t *testing.T, w *workspace) {
		want := maps.Clone(w.want.Znodes)
		var members []*launch.Server
		for i, when := range []string{"first start", "second start"} {
			w.stop(members...)
			members = w.startCluster()
			w.checkLevel(when, w.servedLevel(), members...)
			w.checkSafeDefaults(when, members)
			w.checkSessions(when, members)
			w.checkEndedSessions(when, members)
			w.checkQuorumHistory(when, members)
			if w.level7 {
				w.checkStoppedGroup(when, members)
			}
			w.checkHTTPLocks(when, members)
			for _, member := range members {
				w.awaitTree(when, member, want)
			}
			w.target = members[i%len(members)]
			w.checkAnswers(when)
			w.checkACLsAndQuota(when)
			w.checkCounters(when, 7+i)
			want["/seq"] = readMember(t, w.target)["/seq"]
		}
		if w.level4 {
			w.checkAllowLocks()
			w.checkRevokedName()
		}
		if w.level8 {
			w.checkCuratorRequests()
			w.checkHTTPLockHandover()
		}
		if w.level7 {
			w.checkReportedSince()
			w.checkStageSidecars()
			w.checkExpiringDrains()
		}
		if !w.treeOnly {
			w.checkStoredFeatures()
			w.checkUnfinishedReleases()
			w.checkHiddenZnodes()
		}
		if w.level6 {
			w.checkReplacedTTLs()
		}
		w.stop(members...)
	})
}

// A backup has no sessions, and a restore changes the Stats. The znodes of eventual routes are
// complete only in the backups of release 0.5.0 and later.
func TestBackupsOfEarlierReleasesCanBeRestored(t *testing.T) {
	forEachFixture(t, hasAllFeatures, func(t *testing.T, w *workspace) {
		bind := freeAddr(t)
		w.run("backup verify backup.strata")
		w.run("restore backup.strata --data-dir restored/one --name one --bind %s", bind)
		member := w.startMembers("restored", []string{"one"}, []string{bind})[0]

		want := tree{}
		for path, znode := range w.want.Znodes {
			if w.level4 || !hasAnyPrefix(path, eventualPrefixes...) {
				want[path] = maps.Clone(znode)
				delete(want[path], "stat")
			}
		}
		for _, path := range w.want.ephemerals() {
			delete(want, path)
		}
		if err := asError(diffTree(readMember(t, member), want)); err != nil {
			t.Errorf("restored znodes: %v", err)
		}
		w.checkAnswers("after the restore", w.notInBackup...)
		w.checkACLsAndQuota("after the restore")
		w.checkStoredFeatures()
		if w.staged { // In later backups, the restore withdraws unfinished releases.
			w.checkUnfinishedReleases()
		}
		if w.level6 {
			w.checkReplacedTTLs()
		}
	})
}

func TestAgentServesCacheWithoutMembers(t *testing.T) {
	forEachFixture(t, hasAllFeatures, func(t *testing.T, w *workspace) {
		agent := w.awaitReady(w.startServer("agent",
			"agent", "--dir", "agent", "--members", strings.Join(w.want.Addresses, ",")))
		if err := asError(diffTree(w.readAgent(agent), w.want.AgentZnodes)); err != nil {
			t.Errorf("cached znodes: %v", err)
		}
		w.stop(agent)
	})
}

// readAgent returns the cached znodes, and checks the cached large value.
func (w *workspace) readAgent(agent *launch.Server) tree {
	large := checksum(w.get(agent, "/v1/tree/value?path=/config/late/large"))
	if want := w.want.Answers["get /config/late/large"]; large != want {
		w.t.Errorf("cached large value = %s, want %s", large, want)
	}
	return readTree(w.t, zktest.Connect(w.t, agent.ZK), "/config/late", "/services/shop-late", "/config/app")
}

// The Role: Auto directory has a znode in each tier, and a group with 8 shards.
var autoRolePaths = []string{"/app/state", "/config/app", "/services/api/static"}

const (
	autoDir    = "auto"
	shardGroup = "/locks/users"
)

func shardConfig(shards int) shard.Config {
	return shard.Config{Spec: shard.Spec{Shards: shards}, Addr: "192.0.2.1:9090"}
}

// openAutoRole returns a ready node, and a context for its use.
func (w *workspace) openAutoRole(dir, bind string) (*coord.Node, context.Context) {
	ctx, cancel := context.WithTimeout(w.t.Context(), waitTimeout)
	w.t.Cleanup(cancel)
	node, err := coord.Open(ctx, coord.Config{
		Role: coord.Auto, Dir: w.path(dir), Bind: bind, Join: []string{bind}, Zone: "a",
	})
	check(w.t, err)
	w.t.Cleanup(func() { check(w.t, node.Close()) })
	check(w.t, node.Ready(ctx))
	return node, ctx
}

func (w *workspace) checkAutoRolePaths(ctx context.Context, node *coord.Node) {
	w.t.Helper()
	for _, path := range autoRolePaths {
		value, _, err := node.Get(ctx, path)
		if want := "the value of " + path; string(value) != want || err != nil {
			w.t.Errorf("Get(%s) = %q, %v, want %q", path, value, err, want)
		}
	}
}

func TestAutoRoleNodeOpensDataDirectoryOfEarlierReleases(t *testing.T) {
	forEachFixture(t, hasAllFeatures, func(t *testing.T, w *workspace) {
		node, ctx := w.openAutoRole(autoDir, freeAddr(t))
		w.checkAutoRolePaths(ctx, node)
		if w.level3 {
			w.checkExtendedTxn(ctx, node)
		}
		if !w.shards {
			return
		}
		if _, err := shard.Join(ctx, node, shardGroup, shardConfig(9)); !errors.Is(err, shard.ErrMismatch) {
			t.Fatalf("Join with 9 shards instead of the stored 8 = %v, want ErrMismatch", err)
		}
		instance, err := shard.Join(ctx, node, shardGroup, shardConfig(8))
		check(t, err)
		check(t, instance.Close())
	})
}

// checkLevel checks the feature level that each of the ready members reports.
func (w *workspace) checkLevel(when string, want int, members ...*launch.Server) {
	w.t.Helper()
	for _, member := range members {
		if got := w.parseLevel(w.get(member, "/v1/upgrade")); got != want {
			w.t.Errorf("%s: feature level at %s = %d, want %d", when, member, got, want)
		}
	}
}

// parseLevel returns the feature level in a response of /v1/upgrade.
func (w *workspace) parseLevel(response string) int {
	w.t.Helper()
	var upgrade struct{ Level int }
	check(w.t, json.Unmarshal([]byte(response), &upgrade))
	return upgrade.Level
}

// checkSessions resumes each stored session on a member of its own, if there are enough.
func (w *workspace) checkSessions(when string, members []*launch.Server) {
	for i, stored := range w.want.Sessions {
		c := zktest.Open(w.t, members[i%len(members)].ZK, stored.credentials())
		if got := c.Session().Timeout; got != time.Hour {
			w.t.Errorf("%s: timeout of session %#x = %v, want 1h", when, stored.ID, got)
		}
		got := c.MustCall(jute.OpGetEphemerals, jute.AppendString(nil, "/")).Strings()
		if slices.Sort(got); !slices.Equal(got, stored.Ephemerals) {
			w.t.Errorf("%s: ephemerals of session %#x = %q, want %q", when, stored.ID, got, stored.Ephemerals)
		}
	}
}

func (w *workspace) checkACLsAndQuota(when string) {
	c := zktest.Connect(w.t, w.target.ZK)
	for _, path := range []string{"/acl/joe", "/acl/nobody", "/acl/sasl", "/acl/x509", "/config/secret"} {
		if code := c.Try(zktest.Get(path)); code != jute.CodeNoAuth {
			w.t.Errorf("%s: anonymous read of %s = %v, want NoAuth", when, path, code)
		}
	}
	big := zktest.Create("/app/big", strings.Repeat("x", 100001), zktest.Persistent)
	if code := c.Try(big); code != jute.CodeQuotaExceeded {
		w.t.Errorf("%s: create beyond the quota of /app = %v, want QuotaExceeded", when, code)
	}
}

// checkCounters checks that sequence numbers and zxids continue. It changes only the Stat of /seq.
func (w *workspace) checkCounters(when string, next int) {
	c := zktest.Connect(w.t, w.target.ZK)
	path := c.Must(zktest.Create("/seq/task-", "", zktest.Sequential))[0].String()
	if want := fmt.Sprintf("/seq/task-%010d", next); path != want {
		w.t.Errorf("%s: sequential create = %s, want %s", when, path, want)
	}
	created := c.Stat(c.Read(jute.OpExists, path)[0]).Czxid
	for stored, znode := range w.want.Znodes {
		if hasAnyPrefix(stored, eventualPrefixes...) {
			continue // The eventual tier has its own zxids.
		}
		for _, field := range []string{"mzxid", "pzxid"} {
			zxid, err := znode["stat"].(map[string]any)[field].(json.Number).Int64()
			if check(w.t, err); created <= zxid {
				w.t.Fatalf("%s: new zxid = %#x, want more than the %s of %s, %#x", when, created, field, stored, zxid)
			}
		}
	}
	c.Must(zktest.Delete(path))
}

// checkStoredFeatures checks that the stored rules, history and limits take effect. It changes the
// cluster.
func (w *workspace) checkStoredFeatures() {
	t, c := w.t, zktest.Connect(w.t, w.target.ZK)
	w.awaitLimits(w.target)
	for _, part := range parts {
		dir := "/config/" + part

		// The first value violates the rule's schema, and the second its expression.
		for _, value := range []string{"{min: 1, max: 200}", "{min: 9, max: 2}"} {
			if code := c.Try(zktest.Set(dir+"/pool", value)); code != jute.CodeBadArguments {
				t.Errorf("set %s/pool to %s = %v, want BadArguments", dir, value, code)
			}
		}
		c.Must(zktest.Set(dir+"/pool", "{min: 2, max: 9}"))

		if w.try("config get /config/secret-"+part+" --version 0").err == nil {
			t.Errorf("anonymous read of version 0 of /config/secret-%s succeeded, want an error", part)
		}

		limited, start := zktest.Connect(t, w.target.ZK).Auth("tag", "slow-"+part), time.Now()
		for range 14 {
			limited.Must(zktest.Get("/app"))
		}
		if elapsed := time.Since(start); elapsed < time.Second {
			t.Errorf("14 reads limited to 5 per second by tag slow-%s took %v, want at least 1s", part, elapsed)
		}

		w.run("config release rollback %s-sale", part)
		for _, name := range []string{"limit", "banner"} {
			if got := w.run("get %s/%s", dir, name); got != "before" {
				t.Errorf("%s/%s after the rollback = %q, want %q", dir, name, got, "before")
			}
		}
		c.MustCall(jute.OpSync, jute.AppendString(nil, dir))
		if c.Exists(dir + "/new") {
			t.Errorf("%s/new exists after the rollback of the release that created it", dir)
		}

		w.run("config rollback %s/large 0", dir)
		want := w.want.Answers["config get "+dir+"/large --version 0"]
		if got := w.answer("get " + dir + "/large"); got != want {
			t.Errorf("%s/large after the rollback = %s, want %s", dir, got, want)
		}

		if w.level4 {
			w.checkMovesToStrongRoutes(part)
			w.checkACLInheritance(part)
		}
		if w.level5 {
			w.checkSubtreeRestore(part)
		}
		if w.level6 {
			w.checkForcedDrain(part)
		}
	}
}

// awaitSyncedFiles starts a host that syncs /config/PART/name to files, and waits until each has
// one of the values in want.
func (w *workspace) awaitSyncedFiles(host, name string, want ...string) {
	w.t.Helper()
	args := []string{"config", "sync"}
	for _, part := range parts {
		args = append(args, fmt.Sprintf("/config/%s/%s=%s", part, name, w.path(host+"."+part)))
	}
	w.start(host, args, "STRATA_HOST="+host)
	for _, part := range parts {
		w.until(fmt.Sprintf("/config/%s/%s is one of %q on %s", part, name, want, host),
			func() bool { return slices.Contains(want, w.read(host+"."+part)) })
	}
}

// checkUnfinishedReleases checks that staged configuration releases reach only their first stage,
// and that paused ones can finish.
func (w *workspace) checkUnfinishedReleases() {
	if w.staged {
		w.awaitSyncedFiles("web-1", "staged", "after")
		w.awaitSyncedFiles("web-9", "staged", "before")
	}
	w.awaitSyncedFiles("web-2", "paused", "before", "after")
	for _, part := range parts {
		w.run("config release resume %s-paused", part)
	}
	for _, part := range parts {
		w.until("release "+part+"-paused is applied everywhere",
			func() bool { return w.try("get /config/"+part+"/paused").stdout == "after" })
	}
}

// checkHiddenZnodes removes the routes that hide znodes of the strong tier.
func (w *workspace) checkHiddenZnodes() {
	for _, part := range parts {
		w.run("routes remove /jobs-%s --yes --hide", part)
		if got, want := w.run("get /jobs-%s/hidden", part), "hidden by a route"; got != want {
			w.t.Errorf("/jobs-%s/hidden = %q, want %q", part, got, want)
		}
	}
}
