package agentclient

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// fixedPin is a PinStore that holds a cluster ID from an earlier run.
type fixedPin string

func (p fixedPin) LoadPin() (string, []string)  { return string(p), nil }
func (fixedPin) SavePin(string, []string) error { return nil }

// apply commits op at the members.
func (h *testCluster) apply(op tiers.Op) {
	h.t.Helper()
	if _, err := tiers.Do(h.t.Context(), h.Tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
		h.t.Fatalf("write %s: %v", op.Path, err)
	}
}

// An agent starts offline and serves a znode from its disk cache. Its first member has restarted,
// and has not applied the znode's creation yet.
func TestWatchFromDiskCacheWaitsUntilMemberReplaysLog(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h, events := newTestCluster(t, 1, memtier.Options{}), make(eventChan, 10)
		h.kill(0)
		dial := func(ctx context.Context, addr string) (net.Conn, error) {
			return h.net.Host("10.0.1.1").Dial(ctx, addr)
		}
		c := Open(Config{Members: h.addrs, Dial: dial, Pins: fixedPin(h.cluster)})
		defer func() { _ = c.Close() }()
		const cached = 20
		c.ResumeWatch(Resumption{Watcher: events, Path: "/a", Scope: tiers.ScopeData,
			Since: cached, State: watch.State{Exists: true}})
		h.start(0)
		<-time.After(20 * time.Second)
		if len(events) > 0 {
			t.Fatalf("got %v while the member lags, want no event", (<-events).Type)
		}
		for h.apply(create("/a", tiers.Persistent)); h.Tier.Zxid() <= cached; {
			h.apply(tiers.Op{Kind: tiers.OpSetData, Path: "/a", Version: -1})
		}
		if ev := <-events; ev.Type != tiers.NodeDataChanged {
			t.Errorf("got %v, want NodeDataChanged", ev.Type)
		}
	})
}

// A client of an offline agent can present a zxid that precedes a znode that it has read.
func TestRestoredWatchWithOldZxidReportsNoDeletion(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h, events := newTestCluster(t, 1, memtier.Options{}), make(eventChan, 10)
		h.apply(create("/other", tiers.Persistent))
		since := h.Tier.Zxid()
		h.apply(create("/a", tiers.Persistent))
		h.client().ResumeWatch(Resumption{Watcher: events, Path: "/a",
			Scope: tiers.ScopeData, Since: since, State: watch.State{Exists: true}})
		if ev := <-events; ev.Type != tiers.NodeDataChanged {
			t.Errorf("got %v, want NodeDataChanged", ev.Type)
		}
	})
}

// A session has a persistent watch at a lagging member, which cannot check its one-shot watch on
// the same znode until the znode has changed.
func TestDeferredWatchDoesNotRepeatEventOfPersistentWatch(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c, both, oneShot := h.client(), new(sessionCounter), new(sessionCounter)
		h.apply(create("/a", tiers.Persistent))
		if err := c.AddWatch("/a", tiers.ScopePersistent, both); err != nil {
			t.Fatal(err)
		}
		for _, w := range []tiers.Watcher{both, oneShot} {
			c.ResumeWatch(Resumption{Watcher: w, Path: "/a", Scope: tiers.ScopeData,
				Since: h.Tier.Zxid() + 1, State: watch.State{Exists: true}})
		}
		<-time.After(deferredPoll / 2)
		h.apply(create("/other", tiers.Persistent))
		h.apply(tiers.Op{Kind: tiers.OpSetData, Path: "/a", Version: -1})
		<-time.After(time.Second)
		synctest.Wait()
		if both.Load() != 0 || both.lost != 1 {
			t.Errorf("both watches: %d events and %d losses, want 0 and 1", both.Load(), both.lost)
		}
		if oneShot.Load() != 1 || oneShot.lost != 0 {
			t.Errorf("one-shot watch: %d events and %d losses, want 1 and 0", oneShot.Load(), oneShot.lost)
		}
	})
}

// A cached result has the last position that its session received, even if it shows an older state.
// The event that its watch has missed must follow it, although the member's state is unchanged.
func TestMissedEventualEventFollowsEarlierPositions(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{Contract: tiers.Contract{Tier: "eventual"}})
		c, events := h.client(), make(eventChan, 10)
		h.apply(create("/a", tiers.Persistent))
		v, err := c.Read(t.Context(), tiers.Query{Path: "/"})
		if err != nil {
			t.Fatalf("read /: %v", err)
		}
		c.ResumeWatch(Resumption{Watcher: events, Path: "/a", Scope: tiers.ScopeData,
			State: watch.State{Missing: true}})
		if ev := <-events; ev.Type != tiers.NodeCreated || ev.Seq <= v.Seq {
			t.Errorf("got %v at Seq %d, want NodeCreated after %d", ev.Type, ev.Seq, v.Seq)
		}
	})
}
