package mirror

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/agent/agentclient"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// manualWrites also lets a test complete each Submit, and report an outage.
type manualWrites struct {
	manualUpstream
	cut atomic.Bool
}

func (m *manualWrites) Cut() bool { return m.cut.Load() }

func (m *manualWrites) Connectivity() agentclient.Connectivity { return connectivityOf(m) }

func (m *manualWrites) Submit(ctx context.Context, _ tiers.Txn) *tiers.Pending {
	return m.Follow(ctx, tiers.Query{}, nil)
}

// A session pipelines a write, a read and another write. The member rejects the read first.
func TestRejectedReadIsServedBetweenWritesOnlyIfCacheHasNotAdvanced(t *testing.T) {
	for name, tc := range map[string]struct {
		offline, advances bool
		want              error
	}{
		"offline":                     {offline: true},
		"offline, but cache advances": {offline: true, advances: true, want: tiers.ErrStale},
		"online":                      {want: tiers.ErrStale},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				tree := memtier.New(memtier.Options{})
				defer tree.Close()
				apply := func(op tiers.Op) {
					if _, err := tiers.Do(t.Context(), tree, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
						t.Fatalf("write %s: %v", op.Path, err)
					}
					<-time.After(time.Second)
				}
				up := new(manualWrites)
				up.fakeUpstream = &fakeUpstream{Tier: tree, tree: tree}
				tier := Over(up, Options{Keep: []string{"/config"}})
				defer tier.Close()
				apply(create("/config"))

				write := tiers.Txn{Session: 1, Ops: []tiers.Op{set("/services", "")}}
				earlier := tier.Submit(t.Context(), write)
				read := tier.Follow(t.Context(), tiers.Query{Path: "/config", Session: 1}, earlier)
				tier.Submit(t.Context(), write)
				up.cut.Store(tc.offline)
				up.sent[1].Complete(tiers.Receipt{}, tiers.ErrStale)
				synctest.Wait()
				if tc.offline && read.Answered() {
					t.Fatal("the read completed before the earlier write")
				}

				if tc.advances {
					apply(set("/config", "caused by the later write"))
				}
				up.sent[0].Complete(tiers.Receipt{}, tiers.ErrUnavailable)
				if _, err := read.Wait(t.Context()); !errors.Is(err, tc.want) {
					t.Errorf("read /config: %v, want %v", err, tc.want)
				}
			})
		})
	}
}

// sessionWatcher is a watcher of session 1 that ignores its events.
type sessionWatcher struct{}

func (sessionWatcher) Notify(tiers.Event)       {}
func (sessionWatcher) Session() tiers.SessionID { return 1 }
func (sessionWatcher) WatchesLost(error)        {}

// An event arrives while a read is in flight, and then the agent goes offline.
func TestRejectedReadSetsNoWatchBeforeAnEventThatFollowsIt(t *testing.T) {
	for name, tc := range map[string]struct {
		event          tiers.Zxid // the cache is at zxid 1
		early, noWatch bool
		want           error
	}{
		"the cache lacks the event":   {event: 2, want: tiers.ErrUnavailable},
		"the cache has the event":     {event: 1},
		"the event precedes the read": {event: 2, early: true},
		"the read sets no watch":      {event: 2, noWatch: true},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				tree := memtier.New(memtier.Options{})
				defer tree.Close()
				txn := tiers.Txn{Ops: []tiers.Op{create("/config")}}
				if _, err := tiers.Do(t.Context(), tree, txn); err != nil {
					t.Fatalf("create /config: %v", err)
				}
				up := new(manualWrites)
				up.fakeUpstream = &fakeUpstream{Tier: tree, tree: tree}
				tier := Over(up, Options{Keep: []string{"/config"}})
				defer tier.Close()
				<-time.After(time.Second)

				q, event := tiers.Query{Path: "/config", Session: 1}, tiers.Event{Zxid: tc.event}
				if !tc.noWatch {
					q.Watch = &tiers.WatchSpec{Watcher: sessionWatcher{}, Scope: tiers.ScopeData}
				}
				if tc.early {
					tier.observeEvent(sessionWatcher{}, event, false)
				}
				earlier := tier.Follow(t.Context(), tiers.Query{Path: "/strong", Session: 1}, nil)
				read := tier.Follow(t.Context(), q, earlier)
				if !tc.early {
					tier.observeEvent(sessionWatcher{}, event, false)
				}
				up.cut.Store(true)
				for _, p := range up.sent {
					p.Complete(tiers.Receipt{}, tiers.ErrUnavailable)
				}
				if _, err := read.Wait(t.Context()); !errors.Is(err, tc.want) {
					t.Errorf("read /config: %v, want %v", err, tc.want)
				}
			})
		})
	}
}
