package server

import (
	"slices"
	"testing"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/zkhost"
	"github.com/strata-coord/strata/tiers"
)

// The ZooKeeper listener forwards a late addauth to the member only if it counts a watch.
func TestNodeWithAgentRoleReportsMemberAndItsWatches(t *testing.T) {
	member := openNode(t, memberConfig(t))
	node := openNode(t, coord.Config{Role: coord.Agent, Join: []string{member.Addr().String()}})
	backend, watcher := start(t, node, Config{}).agent, notify.NewSignal()
	zk := zkhost.New(node.Tier(), nil)
	_, err := node.Tier().Read(t.Context(), tiers.Query{Path: "/", Want: tiers.WantData,
		Watch: &tiers.WatchSpec{Watcher: watcher, Scope: tiers.ScopeData}})
	if err != nil {
		t.Fatal(err)
	}
	if got := zk.WatchesOf(watcher); got != 1 {
		t.Errorf("WatchesOf = %d, want 1", got)
	}
	var paths []string
	zk.EachDataWatch(func(_ tiers.Watcher, path string) { paths = append(paths, path) })
	if !slices.Contains(paths, "/") {
		t.Errorf("EachDataWatch lists %v, want / among them", paths)
	}
	if got := backend.status().Member; got != member.Name() {
		t.Errorf("status().Member = %q, want %q", got, member.Name())
	}
}
