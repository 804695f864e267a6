package tree

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/watch"
)

// TestDifferenceCostsWhatIsWatched: of a big tree, only the watched znodes are looked at, each
// once.
func TestDifferenceCostsWhatIsWatched(t *testing.T) {
	const znodes, watches = 5000, 500
	d := drive(t)
	d.must(0, mk("/config", 0))
	for i := range znodes {
		d.must(0, mk(fmt.Sprintf("/config/app-%d", i), 0))
	}
	behind := New()
	hub := watch.New()
	for i := range watches {
		hub.Add(fmt.Sprintf("/config/app-%d", i), tiers.ScopeRecursive, &heard{})
	}
	x := stateDiff{old: &behind.content, now: &d.content}
	x.compareArea(hub.Survey())
	if x.seen != watches || len(x.found) != watches {
		t.Errorf("%d recursive watches: looked at %d znodes, and %d differ", watches, x.seen, len(x.found))
	}
	hub.Add("/config", tiers.ScopeRecursive, &heard{})
	x = stateDiff{old: &behind.content, now: &d.content}
	x.compareArea(hub.Survey())
	if x.seen != znodes+1 || len(x.found) != znodes+1 {
		t.Errorf("with one above them: looked at %d znodes, and %d differ; want %d", x.seen, len(x.found), znodes+1)
	}
}

// TestRestoreBesideReads: a client that sees the old state at the last moment before a snapshot
// takes its place, and arms a watch, is told.
func TestRestoreBesideReads(t *testing.T) {
	d := drive(t)
	d.must(0, mk("/a", 0))
	before := snapshotOf(t, d.Tree)
	d.must(0, tiers.Op{Kind: tiers.OpSetData, Path: "/a", Data: []byte("new"), Version: tiers.AnyVersion})
	for _, scope := range []tiers.Scope{tiers.ScopeData, tiers.ScopeRecursive} {
		var w heard
		d.mu.RLock() // a read
		restored := make(chan error, 1)
		go func() { restored <- d.Restore(bytes.NewReader(before)) }()
		for d.mu.TryRLock() { // until Restore waits for the lock
			d.mu.RUnlock()
			runtime.Gosched()
		}
		arm(d.hub, "/a", d.znode("/a"), &tiers.WatchSpec{Watcher: &w, Scope: scope})
		d.mu.RUnlock()
		if err := <-restored; err != nil {
			t.Fatal(err)
		}
		if len(w.events) != 1 {
			t.Errorf("scope %d: told %v", scope, w.events)
		}
		d.n = 1
		d.must(0, tiers.Op{Kind: tiers.OpSetData, Path: "/a", Data: []byte("new"), Version: tiers.AnyVersion})
	}
}
