package zkcompat_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// replayTier presents /services as an eventual route, and can fail the next Read.
type replayTier struct {
	tiers.Tier
	failNext atomic.Bool
	reads    atomic.Int64
}

func (r *replayTier) Contract(path string) tiers.Contract {
	contract := memtier.Full
	contract.ReplicatedZxids = !tiers.AtOrBelow(path, "/services")
	return contract
}

func (r *replayTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	r.reads.Add(1)
	if r.failNext.Swap(false) {
		return tiers.View{}, tiers.ErrUnavailable
	}
	return r.Tier.Read(ctx, q)
}

func newReplayClient(t *testing.T, paths ...string) (*rawClient, *replayTier) {
	tier := new(replayTier)
	c := newTestServer(t, func(cfg *testConfig) { tier.Tier, cfg.Tier = cfg.Tier, tier }).connect()
	for _, path := range paths {
		c.do(create(path, ""), jute.CodeOK)
	}
	return c, tier
}

// expectReplay receives one event for each path, and the response to xid at any point among them.
func (c *rawClient) expectReplay(xid int32, paths ...string) {
	c.t.Helper()
	for range len(paths) + 1 {
		r := c.recv()
		if r.Xid == xid && r.Code == jute.CodeOK {
			continue
		}
		var e jute.WatcherEvent
		err := e.Decode(r.Decoder)
		if err != nil || len(paths) == 0 || e.Type != int32(changed) || e.Path != paths[0] {
			c.t.Fatalf("unexpected event %+v (%v) with %d events remaining", e, err, len(paths))
		}
		paths = paths[1:]
	}
}

// CuratorCache lists a directory only if its cversion has changed, which is unreliable on eventual
// routes. The server therefore replays the children as events of the recursive watch.
func TestFirstReadOfWatchedEventualDirectorySendsEventPerChild(t *testing.T) {
	t.Parallel()
	c, _ := newReplayClient(t, "/services", "/services/api", "/services/api/a")
	for range 2 { // Each addWatch can belong to another cache.
		c.addWatch("/", jute.AddRecursive)
		c.expectReplay(c.sendOp(get("/services", false)), "/services/api")
		c.do(get("/services", false), jute.CodeOK) // A second read must not repeat the event.
		c.expectReplay(c.sendOp(get("/services/api", false)), "/services/api/a")
		c.expectNoEvent()
	}
}

func TestChildEventReplaySkipsStrongUnwatchedAndUnreadableZnodes(t *testing.T) {
	t.Parallel()
	c, _ := newReplayClient(t, "/strong", "/strong/a", "/services", "/services/api",
		"/services/api/b")
	unreadable := create("/services/api/a", "")
	unreadable.ACL = []jute.ACL{{
		Perms: int32(tiers.PermWrite), Scheme: jute.NullString{S: "world", Valid: true}, ID: "anyone",
	}}
	c.do(unreadable, jute.CodeOK)
	c.addWatch("/strong", jute.AddRecursive)
	c.addWatch("/services/api", jute.AddRecursive)
	c.expectReplay(c.sendOp(get("/strong", false)))
	c.expectReplay(c.sendOp(get("/services", false)))
	c.expectReplay(c.sendOp(get("/services/api", false)), "/services/api/b")
	c.expectNoEvent()
}

func TestChildEventReplayRetriesFailedReads(t *testing.T) {
	t.Parallel()
	c, tier := newReplayClient(t, "/services", "/services/a")
	c.addWatch("/services", jute.AddRecursive)
	tier.failNext.Store(true)
	c.expectReplay(c.sendOp(get("/services", false)), "/services/a")
}

func TestChildEventReplayOfLargeDirectoryKeepsSlowClientConnected(t *testing.T) {
	t.Parallel()
	paths := []string{"/services"}
	for i := range 400 { // 16 MB of events, four times the connection's limit
		paths = append(paths, fmt.Sprintf("/services/%04d%s", i, strings.Repeat("x", 40000)))
	}
	c, tier := newReplayClient(t, paths...)
	c.addWatch("/services", jute.AddRecursive)
	xid := c.sendOp(get("/services", false))
	// Stall the client until the replay stops making progress.
	for last := int64(-1); tier.reads.Load() != last; time.Sleep(time.Second) {
		last = tier.reads.Load()
	}
	c.expectReplay(xid, paths[1:]...)
	c.expectNoEvent()
}
