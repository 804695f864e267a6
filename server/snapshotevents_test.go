package server

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
)

var _ sessionorder.Embedded = simulation{}

func (s simulation) MemberTier(name string) tiers.Tier {
	member, err := strconv.Atoi(strings.TrimPrefix(name, "m"))
	running, ok := s.running.Load(member)
	if err != nil || !ok {
		return nil
	}
	return running.(*coord.Node).Tier()
}

// watchingClient is a ZooKeeper client that records the paths of its events.
type watchingClient struct {
	*zkclient.Conn
	mu    sync.Mutex
	paths []string
}

func (c *watchingClient) events() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Sorted(slices.Values(c.paths))
}

// watching connects a client that sets a one-shot watch on each path.
func (s simulation) watching(t *testing.T, node int, paths ...string) *watchingClient {
	t.Helper()
	c := &watchingClient{Conn: s.connect(t, node, zkclient.Session{Timeout: 40 * time.Second})}
	c.OnEvent(func(e jute.WatcherEvent) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.paths = append(c.paths, e.Path)
	})
	for _, path := range paths {
		if r := c.Do(t.Context(), jute.NodeOp{Op: jute.OpExists, Path: path, Watch: true}); r.Err != nil {
			t.Fatalf("exists %s: %v", path, r.Err)
		}
	}
	return c
}

// skipChanges makes a member miss the writes of change, and catch up from a snapshot. The
// partition is so short that the member keeps its clients and agents.
func (s simulation) skipChanges(t *testing.T, member, leader int, change func()) {
	t.Helper()
	s.net.SetDelay(time.Microsecond, time.Microsecond)
	s.net.Cut(s.Host(leader), s.Host(member))
	s.net.Reset(s.Host(leader), s.Host(member))
	for i := range 8500 { // a snapshot retains at most 8,192 log entries
		if i == 300 { // the leader's pending requests deliver the first writes after all
			<-time.After(100 * time.Millisecond)
			change()
		}
		s.put(t, leader, "/other", "")
	}
	large := strings.Repeat("x", 1_000_000)
	for range 100 { // makes a snapshot due
		s.put(t, leader, "/other", large)
	}
	<-time.After(500 * time.Millisecond)
	s.net.Heal()
	<-time.After(10 * time.Second)
}

func TestSnapshotDisconnectsOnlyClientsThatMissEvents(t *testing.T) {
	for name, relays := range map[string]int{"direct": 0, "relay": 1} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) { testSnapshotDisconnects(t, relays) })
		})
	}
}

func testSnapshotDisconnects(t *testing.T, relays int) {
	c := coordtest.NewCluster(t, 3, coordtest.Seed(1))
	leader := c.Leader()
	member, oneShotAgent, persistentAgent := (leader+1)%3, 3+relays, 4+relays
	s := simulate(t, sessionorder.Scenario{Members: 3, Relays: relays, Agents: 2}, c,
		func(cfg *agent.Config) {
			if relays == 0 || cfg.Listen != "" {
				cfg.Members = cfg.Members[member : member+1]
			}
		})
	for _, path := range []string{"/a", "/b", "/same", "/services/api"} {
		s.put(t, leader, path, "")
	}
	<-time.After(5 * time.Second)

	addWatch := func(node int, path string, mode int32) *watchingClient {
		c := s.watching(t, node)
		c.Send(jute.OpAddWatch, jute.AppendInt(jute.AppendString(nil, path), mode), func(zkclient.Reply) {})
		return c
	}
	clients := []struct {
		name string
		*watchingClient
		lost bool
		want []string
	}{
		{"no watch", s.watching(t, member), false, nil},
		{"unchanged", s.watching(t, member, "/same", "/temporary"), false, nil},
		{"changed", s.watching(t, member, "/a", "/b"), true, nil},
		{"persistent", addWatch(member, "/same", jute.AddPersistent), true, nil},
		{"recursive", addWatch(member, "/temporary", jute.AddRecursive), true, nil},
		{"eventual", addWatch(member, "/services/api", jute.AddRecursive), false, nil},
		{"one-shot at agent", s.watching(t, oneShotAgent, "/a", "/b", "/same"), false, []string{"/a", "/b"}},
		{"recursive at agent", addWatch(persistentAgent, "/temporary", jute.AddRecursive), true, nil},
		{"beside recursive", s.watching(t, persistentAgent, "/a", "/same"), false, []string{"/a"}},
	}
	var updated atomic.Int32
	for node, client := range map[int]data.Tree{
		member: s.Node(member), oneShotAgent: s.Agent(oneShotAgent), persistentAgent: s.Agent(persistentAgent),
	} {
		s.Go(node, func(ctx context.Context) {
			for e, err := range data.Watch(ctx, client, "/a") {
				if err == nil && string(e.Value) == "new" {
					updated.Add(1)
					return
				}
			}
		})
	}
	<-time.After(time.Second)
	reconnects := s.Agent(oneShotAgent).Stats().Reconnects

	s.skipChanges(t, member, leader, func() {
		s.put(t, leader, "/b", "new")
		s.put(t, leader, "/a", "new")
		s.put(t, leader, "/temporary", "")
		if err := s.Node(leader).Delete(t.Context(), "/temporary"); err != nil {
			t.Fatal(err)
		}
	})

	for _, c := range clients {
		if err := c.Lost(); (err != nil) != c.lost {
			t.Errorf("%s: the connection's error = %v, want a disconnect: %v", c.name, err, c.lost)
		}
		if got := c.events(); !slices.Equal(got, c.want) {
			t.Errorf("%s: events = %v, want %v", c.name, got, c.want)
		}
		if got, want := s.connect(t, leader, c.Session()).Session().ID, c.Session().ID; got != want {
			t.Errorf("%s: resumed session = %#x, want %#x", c.name, got, want)
		}
	}
	if got := s.Agent(oneShotAgent).Stats().Reconnects; got != reconnects {
		t.Errorf("the agent without persistent ZooKeeper watches reconnected %d times, want 0", got-reconnects)
	}
	if got := updated.Load(); got != 3 {
		t.Errorf("%d Go watches reported the new value, want 3", got)
	}
}

// The feeds' windows add up to more than the link's hard limit.
func TestManyFeedsLoadWithoutReconnect(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const feeds = 400
		c := coordtest.NewCluster(t, 1, coordtest.Seed(1))
		for path, size := range map[string]int{"/large": 1_000_000, "/small": 1} {
			if _, err := c.Node(0).Put(t.Context(), path, make([]byte, size)); err != nil {
				t.Fatal(err)
			}
		}
		a := c.Agent(c.AddAgent())
		c.SetLatency(20*time.Millisecond, 20*time.Millisecond)
		open := func(path string) tiers.Feed {
			f, err := tiers.FeedOf(a.Tier(), tiers.FeedQuery{Path: path})
			if err != nil {
				t.Fatalf("open a feed on %s: %v", path, err)
			}
			t.Cleanup(f.Close)
			return f
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		await := func(f tiers.Feed) {
			for changed := false; ; {
				b, err := f.Next(ctx)
				if err != nil {
					t.Errorf("read a feed: %v", err)
					return
				}
				if changed = changed || len(b.Changes) > 0; changed && b.Complete {
					return
				}
			}
		}
		small := open("/small")
		await(small)

		var loads sync.WaitGroup
		var loaded atomic.Int32
		for range feeds {
			f := open("/large")
			loads.Go(func() {
				await(f)
				loaded.Add(1)
			})
		}
		for loaded.Load() == 0 {
			<-time.After(time.Millisecond)
		}
		if _, err := c.Node(0).Put(ctx, "/small", []byte("new")); err != nil {
			t.Fatal(err)
		}
		await(small)
		if got := loaded.Load(); got > feeds/2 {
			t.Errorf("a small update arrived after %d of %d loads, want it to overtake most", got, feeds)
		}
		loads.Wait()
		if got := a.Stats().Reconnects; got != 0 {
			t.Errorf("the agent reconnected %d times, want 0", got)
		}
	})
}
