package tree

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"

	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/tiers"
)

// The comparison of two states visits only the watched znodes, each of them once.
func TestStateDiffVisitsOnlyWatchedZnodes(t *testing.T) {
	const znodes, watches = 5000, 500
	d := newDriver(t)
	d.must(0, createWithPath("/config", 0))
	for i := range znodes {
		d.must(0, createWithPath(fmt.Sprintf("/config/app-%d", i), 0))
	}
	behind := New()
	hub := watch.New()
	for i := range watches {
		hub.Add(fmt.Sprintf("/config/app-%d", i), tiers.ScopeRecursive, &eventRecorder{})
	}
	x := stateDiff{old: &behind.content, now: &d.content}
	x.compareArea(hub.Survey())
	if x.seen != watches || len(x.found) != watches {
		t.Errorf("%d recursive watches: visited %d znodes and found %d differences, want one per watch",
			watches, x.seen, len(x.found))
	}
	hub.Add("/config", tiers.ScopeRecursive, &eventRecorder{})
	x = stateDiff{old: &behind.content, now: &d.content}
	x.compareArea(hub.Survey())
	if x.seen != znodes+1 || len(x.found) != znodes+1 {
		t.Errorf("with a watch on the parent: visited %d znodes and found %d differences, want %d",
			x.seen, len(x.found), znodes+1)
	}
}

// A read that sets a watch just before Restore replaces the state must still get its event.
func TestRestoreFiresWatchSetByConcurrentRead(t *testing.T) {
	d := newDriver(t)
	d.must(0, createWithPath("/a", 0))
	before := snapshotOf(t, d.Tree)
	d.must(0, tiers.Op{Kind: tiers.OpSetData, Path: "/a", Data: []byte("new"),
		Version: tiers.AnyVersion})
	for _, scope := range []tiers.Scope{tiers.ScopeData, tiers.ScopeRecursive} {
		var w eventRecorder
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
			t.Errorf("scope %d: events = %v, want one", scope, w.events)
		}
		d.n = 1
		d.must(0, tiers.Op{Kind: tiers.OpSetData, Path: "/a", Data: []byte("new"),
			Version: tiers.AnyVersion})
	}
}
