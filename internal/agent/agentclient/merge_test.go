package agentclient

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// The inbox still holds the response that confirms one watch, and its event, when an equal watch is
// armed after that change.
func TestWatchIsNotMergedIntoOneThatOvertookTheInbox(t *testing.T) {
	for name, tc := range map[string]struct {
		scope tiers.Scope
		arm   func(h *testCluster, c *Client, scope tiers.Scope)
	}{
		"added":    {tiers.ScopeRecursive, addSecondWatch},
		"restored": {tiers.ScopePersistent, restoreSecondWatch},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				h := newTestCluster(t, 1, memtier.Options{})
				c, first, release := h.client(), new(eventCounter), make(chan struct{})
				c.inbox.put(func() {
					<-release
					tc.arm(h, c, tc.scope)
				})
				spec := &tiers.WatchSpec{Watcher: first, Scope: tc.scope}
				c.Follow(t.Context(), tiers.Query{Path: "/a", Want: tiers.WantNothing, Watch: spec}, nil)
				<-time.After(100 * time.Millisecond)
				txn := tiers.Txn{Ops: []tiers.Op{create("/a", tiers.Persistent)}}
				if _, err := h.Tier.Submit(t.Context(), txn).Wait(t.Context()); err != nil {
					t.Errorf("create /a: %v", err)
				}
				<-time.After(100 * time.Millisecond)
				close(release)
				<-time.After(100 * time.Millisecond)
				if got := first.Load(); got != 1 {
					t.Errorf("the first watch got %d events, want 1", got)
				}
			})
		})
	}
}

func addSecondWatch(h *testCluster, c *Client, scope tiers.Scope) {
	if err := c.AddWatch("/a", scope, new(eventCounter)); err != nil {
		h.t.Errorf("add the second watch: %v", err)
	}
}

func restoreSecondWatch(h *testCluster, c *Client, scope tiers.Scope) {
	c.ResumeWatch(Resumption{
		Watcher: new(eventCounter), Path: "/a", Scope: scope, Since: h.Tier.Zxid(),
	})
	all := c.watches.selectDeferred(func(*subscription, *baseline) bool { return true })
	c.watches.restore(h.t.Context(), all, nil)
}

// A client can react to the event of its one-shot watch before the agent has processed the event of
// a persistent subscription for the same change.
func TestJoinedWatchSkipsChangeThatWasAlreadyReported(t *testing.T) {
	ws, w := newScriptedTable(t, replicated), new(eventCounter)
	persistent := ws.arm(new(eventCounter), tiers.ScopePersistent)
	ws.change(2, ws.arm(w, tiers.ScopeData))
	if !ws.join(w, keyOf(w, watchKey{"/a", tiers.ScopePersistent}, nil), nil) {
		t.Fatal("join() = false, want true")
	}
	ws.change(2, persistent)
	if ws.change(3, persistent); w.Load() != 2 {
		t.Errorf("got %d events for two changes, want 2", w.Load())
	}
}

func TestJoinedWatchSkipsRestOfTransaction(t *testing.T) {
	for _, contract := range []tiers.Contract{replicated, {Tier: "eventual"}} {
		t.Run(contract.Tier, func(t *testing.T) {
			ws, old, joined := newScriptedTable(t, contract), new(eventCounter), new(eventCounter)
			number := ws.arm(old, tiers.ScopeRecursive)
			change := func(path string, position int) {
				e := protocol.Event{
					Watches: []uint64{number}, Type: int32(tiers.NodeDataChanged), Path: path,
					Zxid: int64(position),
				}
				if !contract.ReplicatedZxids {
					e.Zxid, e.Seq = 1, uint64(position)
				}
				ws.deliverEvent(&e)
			}
			change("/a/1", 2)
			if !ws.join(joined, keyOf(joined, watchKey{"/a", tiers.ScopeRecursive}, nil), nil) {
				t.Fatal("join() = false, want true")
			}
			change("/a/2", 2)
			change("/a/1", 3)
			change("/a/2", 3)
			if old.Load() != 4 || joined.Load() != 2 {
				t.Errorf("the old and the joined watch got %d and %d events, want 4 and 2",
					old.Load(), joined.Load())
			}
		})
	}
}

// sessionCounter is a SessionWatcher that counts its events and losses.
type sessionCounter struct {
	eventCounter
	lost int
}

func (*sessionCounter) Session() tiers.SessionID { return 1 }
func (c *sessionCounter) WatchesLost(error)      { c.lost++ }

// The cache serves a state that the member lacks, after another session has set the same watch.
func TestSharedWatchReportsNoChangeThatTheCacheHasServed(t *testing.T) {
	for name, share := range map[string]func(scriptedTable, tiers.Watcher){
		"merged": func(ws scriptedTable, w tiers.Watcher) { ws.arm(w, tiers.ScopePersistent) },
		"joined": func(ws scriptedTable, w tiers.Watcher) {
			ws.join(w, keyOf(w, watchKey{"/a", tiers.ScopePersistent}, nil), nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			ws, w := newScriptedTable(t, replicated), new(sessionCounter)
			number := ws.arm(new(sessionCounter), tiers.ScopePersistent)
			ws.c.RecordServed(5)
			share(ws, w)
			if ws.change(5, number); w.Load() != 0 || w.lost != 1 {
				t.Errorf("got %d events and %d losses, want no event and one loss", w.Load(), w.lost)
			}
		})
	}
}
