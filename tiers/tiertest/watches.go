package tiertest

import (
	"fmt"
	"strconv"
	"sync"

	"github.com/strata-coord/strata/tiers"
)

// arm reads path with a watch, and reports whether the watch was set.
func (e *env) arm(path string, want tiers.Want, w tiers.Watcher) bool {
	e.Helper()
	scope := tiers.ScopeData
	if want == tiers.WantChildren {
		scope = tiers.ScopeChildren
	}
	v, _ := e.read(tiers.Query{Path: path, Want: want,
		Watch: &tiers.WatchSpec{Watcher: w, Scope: scope}})
	if has := e.tier.HasWatch(w, path, scope); has != v.Armed {
		e.Errorf("read of %s: View.Armed is %v, but HasWatch is %v", path, v.Armed, has)
	}
	return v.Armed
}

func (e *env) watch(path string, scope tiers.Scope, w tiers.Watcher) {
	e.Helper()
	if err := e.tier.AddWatch(path, scope, w); err != nil {
		e.Fatal(err)
	}
	if !e.tier.HasWatch(w, path, scope) {
		e.Errorf("no watch on %s after AddWatch", path)
	}
}

// watches tests watch behavior. Every test requires a transaction's events to be delivered before
// its result.
var watches = []test{
	{name: "DataWatches", run: func(e *env) {
		p, w := e.path("a"), newRecorder()
		if !e.arm(p, tiers.WantStat, w) {
			e.Error("a stat of a missing znode did not arm the watch")
		}
		r := e.do(create(p, nil, tiers.Persistent))
		evs := e.expectEvents(w, "create", "NodeCreated a")
		if len(evs) == 1 && e.contract.ReplicatedZxids && evs[0].Zxid != r.Zxid {
			e.Errorf("the event has zxid %v, but the transaction has %v", evs[0].Zxid, r.Zxid)
		}
		if len(evs) == 1 && (len(evs[0].ACL) != 1 || evs[0].ACL[0] != tiers.OpenACL[0]) {
			e.Errorf("the event has the wrong ACL %v", evs[0].ACL)
		}
		e.do(set(p, "1", anyVersion))
		e.expectEvents(w, "a change without a watch")
		for _, want := range []tiers.Want{tiers.WantStat, tiers.WantData} {
			for range 2 {
				if !e.arm(p, want, w) {
					e.Error("a read of an existing znode did not arm the watch")
				}
			}
			e.do(set(p, "2", anyVersion))
			e.do(set(p, "3", anyVersion))
			e.expectEvents(w, "two changes", "NodeDataChanged a")
			if e.tier.HasWatch(w, p, tiers.ScopeAny) {
				e.Error("a one-time watch remained after it fired")
			}
		}
		e.arm(p, tiers.WantData, w)
		e.do(create(p+"/child", nil, tiers.Persistent))
		e.do(set(p+"/child", "", anyVersion))
		e.do(remove(p+"/child", anyVersion))
		e.expectEvents(w, "creating, updating and deleting a child")
		e.do(remove(p, anyVersion))
		e.expectEvents(w, "delete", "NodeDeleted a")
		for _, want := range []tiers.Want{tiers.WantData, tiers.WantChildren} {
			if e.arm(p, want, w) {
				e.Error("a failed read set a watch")
			}
		}
		e.do(create(p, nil, tiers.Persistent))
		e.expectEvents(w, "create")
	}},
	{name: "EventsCarryData", run: func(e *env) {
		p, w := e.path("a"), newRecorder()
		e.watch(p, tiers.ScopePersistent, w)
		e.do(create(p, []byte("1"), tiers.Persistent))
		e.do(set(p, "22", anyVersion))
		e.do(create(p+"/b", []byte("333"), tiers.Persistent))
		e.do(remove(p+"/b", anyVersion))
		e.do(remove(p, anyVersion))
		evs := e.expectEvents(w, "changes to the watched znode",
			"NodeCreated a", "NodeDataChanged a",
			"NodeChildrenChanged a", "NodeChildrenChanged a", "NodeDeleted a")
		for i, want := range []string{"1", "22", "", "", ""} {
			if len(evs) == 5 && string(evs[i].Data) != want {
				e.Errorf("%v carries data %q, want %q", evs[i].Type, evs[i].Data, want)
			}
		}
	}},
	{name: "ChildWatches", run: func(e *env) {
		p, w := e.path("a"), newRecorder()
		e.do(create(p, nil, tiers.Persistent))
		e.arm(p, tiers.WantChildren, w)
		e.do(set(p, "1", anyVersion))
		e.expectEvents(w, "a change to the znode's own data")
		e.do(create(p+"/b", nil, tiers.Persistent))
		e.do(create(p+"/c", nil, tiers.Persistent))
		e.expectEvents(w, "two children", "NodeChildrenChanged a")
		e.arm(p, tiers.WantChildren, w)
		e.do(set(p+"/b", "1", anyVersion))
		e.do(create(p+"/b/d", nil, tiers.Persistent))
		e.expectEvents(w, "changes to and below the children")
		e.do(remove(p+"/c", anyVersion))
		e.expectEvents(w, "deleting a child", "NodeChildrenChanged a")

		q := p + "/b/d"
		e.arm(q, tiers.WantChildren, w)
		e.arm(q, tiers.WantData, w)
		e.arm(p+"/b", tiers.WantChildren, w)
		e.do(remove(q, anyVersion))
		e.expectEvents(w, "delete under three watches", "NodeDeleted a/b/d",
			"NodeChildrenChanged a/b")
		if e.tier.HasWatch(w, q, tiers.ScopeAny) {
			e.Error("a deletion did not remove both the data watch and the child watch")
		}
	}},
	{name: "PipelinedPersistentWatchesKeepRequestOrder", run: func(e *env) {
		p := e.path("a")
		for _, scope := range []tiers.Scope{tiers.ScopePersistent, tiers.ScopeRecursive} {
			w := newRecorder()
			e.do(create(p, nil, tiers.Persistent))
			first := e.tier.Submit(e.ctx, tiers.Txn{Ops: []tiers.Op{set(p, "1", anyVersion)}})
			armed := e.tier.Follow(e.ctx,
				tiers.Query{Path: p, Want: tiers.WantNothing,
					Watch: &tiers.WatchSpec{Watcher: w, Scope: scope}}, first)
			last := e.tier.Submit(e.ctx, tiers.Txn{Ops: []tiers.Op{set(p, "2", anyVersion)}})
			for _, pending := range []*tiers.Pending{first, armed, last} {
				if _, err := pending.Wait(e.ctx); err != nil {
					e.Fatal(err)
				}
			}
			if r, _, _ := armed.Result(); !r.View.Armed || !e.tier.HasWatch(w, p, scope) {
				e.Errorf("a watch of scope %v was not armed: %+v", scope, r)
			}
			e.expectEvents(w, "changes after the watch was armed", "NodeDataChanged a")
			e.tier.Unwatch(w, "", tiers.ScopeAny)
			e.do(remove(p, anyVersion))
		}
	}},
	{name: "PersistentWatches", run: func(e *env) {
		p, w := e.path("a"), newRecorder()
		e.watch(p, tiers.ScopePersistent, w)
		for range 2 {
			e.do(create(p, nil, tiers.Persistent))
			e.do(set(p, "1", anyVersion))
			e.do(set(p, "2", anyVersion))
			e.do(create(p+"/b", nil, tiers.Persistent))
			e.do(set(p+"/b", "1", anyVersion))
			e.do(remove(p+"/b", anyVersion))
			e.do(remove(p, anyVersion))
			e.expectEvents(w, "creating, updating and deleting the znode", "NodeCreated a",
				"NodeDataChanged a", "NodeDataChanged a",
				"NodeChildrenChanged a", "NodeChildrenChanged a", "NodeDeleted a")
		}
	}},
	{name: "RecursiveWatches", run: func(e *env) {
		p, w := e.path("a"), newRecorder()
		e.watch(p, tiers.ScopeRecursive, w)
		e.do(create(p, nil, tiers.Persistent))
		e.do(create(p+"/b", nil, tiers.Persistent))
		e.do(create(p+"/b/c", nil, tiers.Persistent))
		// This sibling's path starts with the watched path but is outside its subtree, so it must
		// not fire the watch.
		e.do(create(p+"b", nil, tiers.Persistent))
		e.do(set(p+"/b/c", "1", anyVersion))
		e.do(remove(p+"/b/c", anyVersion))
		e.expectEvents(w, "creating, updating and deleting a descendant",
			"NodeCreated a", "NodeCreated a/b", "NodeCreated a/b/c",
			"NodeDataChanged a/b/c", "NodeDeleted a/b/c")
	}},
	{name: "OneEventPerChange", run: func(e *env) {
		p, w, other := e.path("a"), newRecorder(), newRecorder()
		e.do(create(p, nil, tiers.Persistent))
		e.watch(e.base, tiers.ScopeRecursive, w)
		e.watch(p, tiers.ScopeRecursive, w)
		e.watch(p, tiers.ScopePersistent, w)
		e.watch(p, tiers.ScopePersistent, w)
		e.arm(p, tiers.WantData, w)
		e.watch(p, tiers.ScopePersistent, other)
		e.do(set(p, "1", anyVersion))
		e.expectEvents(w, "a change under many watches", "NodeDataChanged a")
		e.expectEvents(other, "a change under another watcher's watches", "NodeDataChanged a")
		e.do(create(p+"/b", nil, tiers.Persistent))
		e.expectEvents(w, "a change below many watches", "NodeCreated a/b", "NodeChildrenChanged a")
		e.do(remove(p+"/b", anyVersion))
		w.take()
		e.do(remove(p, anyVersion))
		e.expectEvents(w, "a deletion", "NodeDeleted a")
		if e.contract.ACLs {
			e.do(create(p, nil, tiers.Persistent))
			w.take()
			e.do(setACL(p, tiers.OpenACL, anyVersion))
			e.expectEvents(w, "setACL")
		}
	}},
	{name: "Unwatch", run: func(e *env) {
		p, w, other := e.path("a"), newRecorder(), newRecorder()
		e.do(create(p, nil, tiers.Persistent))
		all := []tiers.Scope{tiers.ScopeData, tiers.ScopeChildren, tiers.ScopePersistent,
			tiers.ScopeRecursive}
		arm := func() {
			for _, s := range all {
				e.watch(p, s, w)
				e.watch(p, s, other)
			}
		}
		arm()
		for _, s := range all {
			if e.tier.Unwatch(w, p+"/b", s) || e.tier.Unwatch(w, e.base, s) {
				e.Error("a watch was found on a path other than its own")
			}
			if !e.tier.Unwatch(w, p, s) || e.tier.Unwatch(w, p, s) || e.tier.HasWatch(w, p, s) {
				e.Errorf("removing a watch of scope %d did not succeed exactly once", s)
			}
			if !e.tier.HasWatch(other, p, s) {
				e.Errorf("removing scope %d removed another watcher's watch", s)
			}
		}
		arm()
		if !e.tier.Unwatch(w, p, tiers.ScopeAny) || e.tier.HasWatch(w, p, tiers.ScopeAny) ||
			e.tier.Unwatch(w, p, tiers.ScopeAny) {
			e.Error("removing the watches of any scope on a path did not succeed exactly once")
		}
		arm()
		e.watch(e.base, tiers.ScopePersistent, w)
		if !e.tier.Unwatch(w, "", tiers.ScopeAny) || e.tier.HasWatch(w, e.base, tiers.ScopeAny) ||
			e.tier.Unwatch(w, "", tiers.ScopeAny) {
			e.Error("removing all watches of a watcher did not succeed exactly once")
		}
		e.do(remove(p, anyVersion))
		e.expectEvents(w, "a deletion without a watch")
		e.expectEvents(other, "a deletion", "NodeDeleted a")
	}},
	{name: "Rearm", run: func(e *env) {
		if !e.contract.ReplicatedZxids {
			return
		}
		p, w := e.path("a"), newRecorder()
		e.do(create(p, nil, tiers.Persistent))
		seen := e.mustRead(tiers.Query{Path: p, Want: tiers.WantNothing}).Zxid
		rearm := func(operation string, want tiers.Want, scope tiers.Scope, path string, missing,
			armed bool) {
			e.Helper()
			v, _ := e.read(tiers.Query{Path: path, Want: want, Watch: &tiers.WatchSpec{
				Watcher: w, Scope: scope, Rearm: true, Since: seen, ExpectMissing: missing,
			}})
			if v.Armed != armed || e.tier.HasWatch(w, path, scope) != armed {
				e.Errorf("%s: armed %v, want %v", operation, v.Armed, armed)
			}
			e.tier.Unwatch(w, "", tiers.ScopeAny)
		}
		none := e.path("none")
		rearm("unchanged data", tiers.WantStat, tiers.ScopeData, p, false, true)
		rearm("unchanged children", tiers.WantChildren, tiers.ScopeChildren, p, false, true)
		rearm("still missing", tiers.WantStat, tiers.ScopeData, none, true, true)
		rearm("deleted", tiers.WantStat, tiers.ScopeData, none, false, false)
		rearm("created", tiers.WantStat, tiers.ScopeData, p, true, false)
		e.do(set(p, "1", anyVersion))
		rearm("changed data", tiers.WantStat, tiers.ScopeData, p, false, false)
		rearm("children, when only data changed", tiers.WantChildren, tiers.ScopeChildren, p, false,
			true)
		e.do(create(p+"/b", nil, tiers.Persistent))
		rearm("changed children", tiers.WantChildren, tiers.ScopeChildren, p, false, false)
		seen = e.mustRead(tiers.Query{Path: p, Want: tiers.WantNothing}).Zxid
		rearm("data seen since", tiers.WantStat, tiers.ScopeData, p, false, true)
		e.expectEvents(w, "rearming")
	}},
	{name: "EventsPrecedeResults", run: func(e *env) {
		p := e.path("a")
		e.do(create(p, nil, tiers.Persistent))
		var mu sync.Mutex
		events, latest := 0, -1 // the number of events, and the last change reported
		watcher := watcherFunc(func(ev tiers.Event) {
			mu.Lock()
			defer mu.Unlock()
			events++
			latest, _ = strconv.Atoi(string(ev.Data))
		})
		if err := e.tier.AddWatch(p, tiers.ScopePersistent, watcher); err != nil {
			e.Fatal(err)
		}
		s := e.session(0)
		var last *tiers.Pending
		const n = 20
		for i := range n {
			last = e.tier.Submit(e.ctx,
				tiers.Txn{Session: s.id, Ops: one(set(p, fmt.Sprint(i), anyVersion))})
			last.Then(func(tiers.Receipt, error) {
				mu.Lock()
				defer mu.Unlock()
				if latest < i {
					e.Errorf("result %d arrived before its event; the last event was for change %d",
						i, latest)
				}
			})
		}
		if _, err := last.Wait(e.ctx); err != nil {
			e.Fatal(err)
		}
		mu.Lock()
		defer mu.Unlock()
		if events != n && !(e.contract.MergedEvents && 0 < events && events < n) {
			e.Errorf("got %d events for %d changes", events, n)
		}
	}},
	{name: "PipelinedWatchFiresForNextWrite", run: func(e *env) {
		p := e.path("a")
		e.do(create(p, []byte("0"), tiers.Persistent))
		s := e.session(0)
		type armed struct {
			w    *recorder
			read *tiers.Pending
			next *tiers.Pending
		}
		var as []armed
		last := e.tier.Submit(e.ctx, tiers.Txn{Session: s.id, Ops: one(set(p, "first", anyVersion))})
		for i := range 20 {
			a := armed{w: newRecorder()}
			a.read = e.tier.Follow(e.ctx,
				tiers.Query{Path: p, Want: tiers.WantData,
					Watch: &tiers.WatchSpec{Watcher: a.w, Scope: tiers.ScopeData}}, last)
			a.next = e.tier.Submit(e.ctx,
				tiers.Txn{Session: s.id, Ops: one(set(p, fmt.Sprint(i), anyVersion))})
			last = a.next
			as = append(as, a)
		}
		for i, a := range as {
			if r, err := a.read.Wait(e.ctx); err != nil || !r.View.Armed {
				e.Fatalf("read %d: watch armed: %v, error: %v", i, r.View.Armed, err)
			}
			r, err := a.next.Wait(e.ctx)
			if err != nil {
				e.Fatal(err)
			}
			evs := e.expectEvents(a.w, "a write pipelined after the watch", "NodeDataChanged a")
			later := e.contract.MergedEvents && len(evs) == 1 && evs[0].Zxid > r.Zxid
			if len(evs) == 1 && e.contract.ReplicatedZxids && evs[0].Zxid != r.Zxid && !later {
				e.Errorf("watch %d received %v, want %v", i, evs[0].Zxid, r.Zxid)
			}
		}
	}},
}

// notifier adapts a function to a Watcher. It is used by pointer, so that each one is a distinct
// watcher.
type notifier struct{ f func(tiers.Event) }

func watcherFunc(f func(tiers.Event)) *notifier { return &notifier{f} }
func (n *notifier) Notify(ev tiers.Event)       { n.f(ev) }
