package client

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote/internal/protocol"
)

// Changes on eventual routes do not advance the zxid.
func TestRearmedWatchFiresAtSameZxid(t *testing.T) {
	var ws watchTable
	ws.init(func(string) tiers.Contract { return tiers.Contract{Tier: "eventual"} })
	w := make(eventChan)
	arm := func(path string, scope tiers.Scope) *watchEntry {
		q := tiers.Query{Path: path, Watch: &tiers.WatchSpec{Watcher: w, Scope: scope}}
		a := ws.arm(&q, new(protocol.WatchSpec))
		ws.confirm(a, true, false)
		return a
	}
	change := func(watches ...*watchEntry) {
		t.Helper()
		ev := protocol.Event{Type: int32(tiers.NodeDataChanged), Path: "/a", Zxid: 7}
		for _, a := range watches {
			ev.Watches = append(ev.Watches, a.number)
		}
		if to, _ := ws.match(&ev, false); len(to) != 1 {
			t.Errorf("got %d events for one change, want 1", len(to))
		}
	}
	arm("/other", tiers.ScopeData)
	change(arm("/a", tiers.ScopeData))
	change(arm("/a", tiers.ScopeData))
	persistent := arm("/a", tiers.ScopePersistent)
	change(persistent, arm("/a", tiers.ScopeData))
	change(arm("/a", tiers.ScopeData), persistent)
	change(persistent)
}

type sessionWatcher struct{ eventChan }

func (sessionWatcher) Session() tiers.SessionID { return 1 }

func (sessionWatcher) WatchesLost(error) {}

// The member drops a replaced watch, which would silence every client that had joined it.
func TestReplacedWatchIsNotShared(t *testing.T) {
	var ws watchTable
	ws.init(func(string) tiers.Contract { return tiers.Contract{Tier: "readonly"} })
	spec := &tiers.WatchSpec{Watcher: sessionWatcher{}, Scope: tiers.ScopeData}
	q := &tiers.Query{Path: "/a", Watch: spec}
	first := ws.arm(q, new(protocol.WatchSpec))
	ws.confirm(first, true, false)
	ws.arm(q, new(protocol.WatchSpec))
	if ws.share(first, new(tiers.Stat)); len(ws.joinable) != 0 {
		t.Error("other clients can join a watch that is being replaced")
	}
}
