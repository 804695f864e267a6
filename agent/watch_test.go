package agent

import (
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// eventCounter is a plain watcher.
type eventCounter struct{ events atomic.Int64 }

func (w *eventCounter) Notify(tiers.Event) { w.events.Add(1) }

// sessionWatcher watches as a ZooKeeper connection does.
type sessionWatcher struct {
	eventCounter
	lost atomic.Int64
	id   tiers.SessionID
}

func (w *sessionWatcher) Session() tiers.SessionID { return w.id }
func (w *sessionWatcher) WatchesLost(error)        { w.lost.Add(1) }

// getData reads path and, unless w is nil, arms a one-shot watch.
func getData(t *testing.T, a *Agent, path string, w tiers.Watcher) string {
	t.Helper()
	q := tiers.Query{Path: path, Want: tiers.WantData}
	if w != nil {
		q.Watch = &tiers.WatchSpec{Watcher: w, Scope: tiers.ScopeData}
	}
	v, err := a.Tier().Read(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	return string(v.Data)
}

func addWatch(t *testing.T, a *Agent, path string, scope tiers.Scope, w tiers.Watcher) {
	t.Helper()
	if err := a.Tier().AddWatch(path, scope, w); err != nil {
		t.Fatal(err)
	}
}

// inEachTopology runs f with a direct agent and with one behind a relay.
func inEachTopology(t *testing.T, cfg Config, f func(*testing.T, *cluster, *Agent)) {
	for _, topology := range []string{"direct", "relay"} {
		t.Run(topology, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c, cfg := newCluster(t, 1), cfg
				c.do(create("/config", ""), create("/config/a", "0"), create("/config/b", "0"),
					create("/strong", "0"))
				if topology == "relay" {
					r := c.relay(0)
					t.Cleanup(func() { c.closeAgent(r) })
					cfg.Members = []string{r.Addr().String()}
				}
				f(t, c, c.open(cfg))
			})
		})
	}
}

// One transaction changes a watched znode and two others. A client must receive the event before
// any response that reflects the transaction.
func TestWatchEventPrecedesLaterResponsesForOtherPaths(t *testing.T) {
	inEachTopology(t, Config{}, func(t *testing.T, c *cluster, a *Agent) {
		c.net.SetDelay(0, 5*time.Millisecond)
		once, persistent := new(eventCounter), new(sessionWatcher)
		addWatch(t, a, "/config/a", tiers.ScopePersistent, persistent)
		for round := int64(1); round <= 90; round++ {
			getData(t, a, "/config/a", once)
			<-time.After(time.Second) // the cache serves reads again
			value := fmt.Sprint(round)
			c.do(set("/config/b", "pending"))
			synctest.Wait() // feeds pause after a change
			c.do(set("/config/b", value), set("/strong", value), set("/config/a", value))
			if polled := []string{"/config/b", "/strong", ""}[round%3]; polled != "" {
				for getData(t, a, polled, nil) != value {
					<-time.After(100 * time.Microsecond)
				}
			} else if _, err := tiers.Do(t.Context(), a.Tier(),
				tiers.Txn{Ops: []tiers.Op{set("/strong", "")}}); err != nil {
				t.Fatal(err)
			}
			if n, m := once.events.Load(), persistent.events.Load(); n != round || m != round {
				t.Fatalf("round %d: got %d one-shot and %d persistent events, want one each per round",
					round, n, m)
			}
		}
	})
}

// The watch on the route is armed at the member, while the value is cached.
func TestCachedReadAfterEventShowsChange(t *testing.T) {
	cfg := Config{Mirror: []string{"/config/a"}}
	inEachTopology(t, cfg, func(t *testing.T, c *cluster, a *Agent) {
		c.net.SetDelay(0, 5*time.Millisecond)
		events := make(chan tiers.Event, 1)
		addWatch(t, a, "/config", tiers.ScopeRecursive, watcher(func(e tiers.Event) { events <- e }))
		for round := range 30 {
			<-time.After(time.Second)
			want := strconv.Itoa(round)
			c.do(set("/config/a", want))
			<-events
			if got := getData(t, a, "/config/a", nil); got != want {
				t.Fatalf("read %q after the event for %q", got, want)
			}
		}
	})
}

func TestFailoverReportsLostPersistentWatches(t *testing.T) {
	inEachTopology(t, Config{}, func(t *testing.T, c *cluster, a *Agent) {
		var recursive, changed, unchanged sessionWatcher
		addWatch(t, a, "/strong", tiers.ScopeRecursive, &recursive)
		getData(t, a, "/config/a", &changed)
		getData(t, a, "/config/b", &unchanged)
		c.kill(0)
		c.do(create("/strong/child", ""), set("/config/a", "1"))
		c.start(0)
		<-time.After(5 * time.Second)
		if n := recursive.lost.Load(); n != 1 {
			t.Errorf("recursive watch: WatchesLost called %d times, want 1", n)
		}
		if n, m := changed.events.Load(), unchanged.events.Load(); n != 1 || m != 0 {
			t.Errorf("one-shot watches got %d and %d events, want 1 and 0", n, m)
		}
		if changed.lost.Load()+unchanged.lost.Load() != 0 {
			t.Error("one-shot watches were reported as lost")
		}
	})
}

func TestWatchArmedDuringPartitionFires(t *testing.T) {
	inEachTopology(t, Config{}, func(t *testing.T, c *cluster, a *Agent) {
		getData(t, a, "/config/a", new(sessionWatcher))
		<-time.After(11 * time.Minute) // a watched value is not evicted as idle
		c.net.Partition([]string{"10.0.0.1"}, []string{"10.0.1.1", "10.0.2.1"})
		var viaRead, viaFollow sessionWatcher
		started := time.Now()
		p := a.Tier().Follow(t.Context(), tiers.Query{
			Path: "/config/a", Watch: &tiers.WatchSpec{Watcher: &viaFollow, Scope: tiers.ScopeData},
		}, nil)
		getData(t, a, "/config/a", &viaRead)
		if _, err := p.Wait(t.Context()); err != nil || time.Since(started) > 4*time.Second {
			t.Fatalf("reads took %v and returned %v, want at most 4s and nil", time.Since(started), err)
		}
		c.do(set("/config/a", "1"))
		c.net.Heal()
		<-time.After(30 * time.Second)
		for _, w := range []*sessionWatcher{&viaRead, &viaFollow} {
			if n := w.events.Load() + w.lost.Load(); n != 1 || a.WatchesOf(w) != 0 {
				t.Errorf("got %d notifications, and %d watches remain, want 1 and 0", n, a.WatchesOf(w))
			}
		}
	})
}

func TestWatchSurvivesCacheEviction(t *testing.T) {
	inEachTopology(t, Config{MirrorBytes: 4096}, func(t *testing.T, c *cluster, a *Agent) {
		var persistent, recursive eventCounter
		addWatch(t, a, "/config/a", tiers.ScopePersistent, &persistent)
		addWatch(t, a, "/config/a", tiers.ScopeRecursive, &recursive)
		for i, value := range []string{strings.Repeat("x", 8192), "small"} {
			c.do(set("/config/a", value))
			<-time.After(time.Second)
			n, m := persistent.events.Load(), recursive.events.Load()
			if want := int64(i + 1); n != want || m != want {
				t.Fatalf("got %d persistent and %d recursive events, want %d", n, m, want)
			}
		}
	})
}

func TestWatchesOnManySiblingsShareChangeFeed(t *testing.T) {
	inEachTopology(t, Config{}, func(t *testing.T, c *cluster, a *Agent) {
		const names = 4200 // more than the feeds of one connection
		var w eventCounter
		for i := range names {
			c.do(create(fmt.Sprint("/config/", i), ""))
		}
		for i := range names {
			addWatch(t, a, fmt.Sprint("/config/", i), tiers.ScopePersistent, &w)
		}
		if n := c.feeds.Load(); n > 70 {
			t.Fatalf("the member serves %d feeds, want at most 70", n)
		}
		c.kill(0)
		for i := range names {
			c.do(set(fmt.Sprint("/config/", i), "new"))
		}
		c.start(0)
		<-time.After(5 * time.Second)
		if n := w.events.Load(); n != names {
			t.Errorf("got %d events, want %d", n, names)
		}
	})
}

func TestChildrenOfOversizedRouteAreCachedIndividually(t *testing.T) {
	inEachTopology(t, Config{MirrorBytes: 200_000}, func(t *testing.T, c *cluster, a *Agent) {
		c.do(set("/config/a", strings.Repeat("x", 100_000)))
		for i := range 80 {
			c.do(create(fmt.Sprint("/config/", i), "v"))
			getData(t, a, fmt.Sprint("/config/", i), new(sessionWatcher))
		}
		<-time.After(time.Second)
		c.kill(0)
		for i := range 80 {
			getData(t, a, fmt.Sprint("/config/", i), nil)
		}
	})
}

// After a failover, one event on the root stands for all changes below it.
func TestRereadAfterFailoverShowsMissedChanges(t *testing.T) {
	cfg := Config{Mirror: []string{"/config/a"}}
	inEachTopology(t, cfg, func(t *testing.T, c *cluster, a *Agent) {
		c.net.SetDelay(time.Millisecond, time.Millisecond)
		events := make(chan tiers.Event, 100)
		addWatch(t, a, "/config", tiers.ScopeRecursive, watcher(func(e tiers.Event) { events <- e }))
		for _, outage := range []time.Duration{0, time.Second, 20 * time.Second} {
			<-time.After(time.Second)
			c.kill(0)
			c.do(set("/config/a", outage.String()))
			<-time.After(outage)
			c.start(0)
			for got := ""; got != outage.String() || len(events) > 0; {
				select {
				case <-events:
					got = getData(t, a, "/config/a", nil)
				case <-time.After(10 * time.Second):
					t.Fatalf("outage of %v: the last reread returned %q", outage, got)
				}
			}
		}
	})
}

// An agent without a member cannot know that the member will refuse a watch.
func TestTooDeepWatchFromOutageDoesNotBlockOtherWatches(t *testing.T) {
	inEachTopology(t, Config{}, func(t *testing.T, c *cluster, a *Agent) {
		c.net.Partition([]string{"10.0.0.1"}, []string{"10.0.1.1", "10.0.2.1"})
		<-time.After(time.Minute)
		var w eventCounter
		addWatch(t, a, strings.Repeat("/d", tiers.MaxDepth+1), tiers.ScopeRecursive, &w)
		addWatch(t, a, "/other", tiers.ScopeRecursive, &w)
		c.net.Heal()
		<-time.After(30 * time.Second)

		before := w.events.Load()
		if _, err := a.Put(t.Context(), "/other", nil); err != nil {
			t.Fatalf("Put(/other) = %v, want nil", err)
		}
		<-time.After(time.Second)
		if got := w.events.Load() - before; got != 1 {
			t.Errorf("got %d events, want 1", got)
		}
	})
}
