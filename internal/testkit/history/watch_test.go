package history

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestWatchViolationsAreDetected(t *testing.T) {
	t.Parallel()
	const data, children = tiers.ScopeData, tiers.ScopeChildren
	x := stat(1, 1, 0)
	checkScenarios(t, Options{}, map[string]scenario{
		"valid": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.watches(data, 1, "/x", x)
			t.watches(children, 1, "/x", x)
			t.b.set(2, 1, "/x", "b", 0)
			t.notify(tiers.NodeDataChanged, 2, "/x")
			t.watches(data, 2, "/x", stat(1, 2, 1))
			t.b.create(3, "/x/y", "")
			t.notify(tiers.NodeChildrenChanged, 3, "/x")
			t.a.syncs(3)
			t.b.remove(4, "/x/y", 0)
			t.b.remove(5, "/x", 1)
			t.notify(tiers.NodeDeleted, 5, "/x")
			t.a.syncs(5)
		}, ""},
		"missing data event": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.watches(data, 1, "/x", x)
			t.b.set(2, 1, "/x", "b", 0)
		}, "lost watch"},
		"missing create event": {func(t *builder) {
			t.watches(data, 0, "/x", tiers.Stat{})
			t.b.create(1, "/x", "a")
		}, "lost watch"},
		"missing children event": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.watches(children, 1, "/x", x)
			t.b.create(2, "/x/y", "")
		}, "lost watch"},
		"snapshot skips a create and a delete": {func(t *builder) {
			t.watches(data, 0, "/x", tiers.Stat{})
			t.b.create(1, "/x", "a")
			t.b.remove(2, "/x", 0)
			t.a.syncs(2)
			t.b.create(3, "/x", "b")
			t.notify(tiers.NodeCreated, 3, "/x")
		}, ""},
		"missing event for a create that the client observed": {func(t *builder) {
			t.watches(data, 0, "/x", tiers.Stat{})
			t.b.create(1, "/x", "a")
			t.a.syncs(1)
			t.b.remove(2, "/x", 0)
			t.notify(tiers.NodeDeleted, 2, "/x")
		}, "lost watch"},
		"client disconnected": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.watches(data, 1, "/x", x)
			t.a.Leave()
			t.b.set(2, 1, "/x", "b", 0)
		}, ""},
		"event only for the second change": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.watches(data, 1, "/x", x)
			t.b.set(2, 1, "/x", "b", 0)
			// The member exposed zxid 2, so no snapshot skipped it.
			t.rec.Client("other", "m1", nil).syncs(2)
			t.b.set(3, 1, "/x", "c", 1)
			t.notify(tiers.NodeDataChanged, 3, "/x")
		}, "lost watch"},
		"event after the read": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.watches(data, 1, "/x", x)
			t.b.set(2, 1, "/x", "b", 0)
			t.a.readsData(2, "/x", "b", stat(1, 2, 1))
			t.notify(tiers.NodeDataChanged, 2, "/x")
		}, "late watch"},
		"children event after the read": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.watches(children, 1, "/x", x)
			t.b.create(2, "/x/y", "")
			t.a.syncs(2)
			t.notify(tiers.NodeChildrenChanged, 2, "/x")
		}, "late watch"},
		"out of order": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.a.create(2, "/y", "b")
			t.watches(data, 2, "/x", x)
			t.watches(data, 2, "/y", stat(2, 2, 0))
			t.b.set(3, 1, "/x", "c", 0)
			t.b.set(4, 2, "/y", "d", 0)
			t.notify(tiers.NodeDataChanged, 4, "/y")
			t.notify(tiers.NodeDataChanged, 3, "/x")
		}, "watch order"},
		"one-time watch fires twice": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.watches(data, 1, "/x", x)
			t.b.set(2, 1, "/x", "b", 0)
			t.notify(tiers.NodeDataChanged, 2, "/x")
			t.b.set(3, 1, "/x", "c", 1)
			t.notify(tiers.NodeDataChanged, 3, "/x")
		}, "told unasked"},
		"event outside the watch's scope": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.watches(data, 1, "/x", x)
			t.b.create(2, "/x/y", "")
			t.notify(tiers.NodeChildrenChanged, 2, "/x")
		}, "told unasked"},
		"event for a change before the watch": {func(t *builder) {
			t.a.create(1, "/x", "a")
			t.watches(data, 1, "/x", x)
			t.notify(tiers.NodeCreated, 1, "/x")
		}, "told unasked"},
	})
	// The final state can reveal unrecorded changes. Here a child was created and deleted.
	checkScenarios(t,
		Options{Final: map[string]Znode{"/x": {[]byte("a"),
			tiers.Stat{Czxid: 1, Mzxid: 1, Pzxid: 3}}}, FinalZxid: 3}, map[string]scenario{
			"missing event for an unrecorded change": {func(t *builder) {
				t.a.create(1, "/x", "a")
				t.watches(children, 1, "/x", x)
			}, "lost watch"},
		})
}
