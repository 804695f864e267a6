package zkcompat_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// busyUnwatchTier changes /a just before it removes a watch on /a, and changes /a and /a/b just
// afterward.
type busyUnwatchTier struct{ *memtier.Tier }

func (b busyUnwatchTier) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	if path == "/a" {
		b.change("/a")
		defer b.change("/a", "/a/b")
	}
	return b.Tier.Unwatch(w, path, scope)
}

// AddWatch marks an unrelated removal, as an agent does when it transfers a watch to a member.
func (b busyUnwatchTier) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	if m, ok := w.(interface{ MarkWatchRemoval() }); ok {
		m.MarkWatchRemoval()
	}
	return b.Tier.AddWatch(path, scope, w)
}

func (b busyUnwatchTier) change(paths ...string) {
	for _, path := range paths {
		op := tiers.Op{Kind: tiers.OpSetData, Path: path, Version: tiers.AnyVersion}
		<-b.Submit(context.Background(), tiers.Txn{Ops: []tiers.Op{op}}).Done()
	}
}

// The client relies on its watch until the response. It must not receive the event of /a/b by then,
// because the watch has missed an earlier change of /a.
func TestRemoveWatchesResponseSeparatesEarlierAndLaterEvents(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]int32{
		"persistent": jute.AddPersistent, "recursive": jute.AddRecursive,
	} {
		t.Run(name, func(t *testing.T) {
			c := connectToBusyUnwatchTier(t)
			c.do(get("/a/b", true), jute.CodeOK)
			add := &jute.PathInt{Path: "/a", Value: mode}
			c.expectReply(c.send(jute.OpAddWatch, add.Append(nil)), jute.CodeOK)

			remove := &jute.PathInt{Path: "/a", Value: jute.WatchAny}
			xid := c.send(jute.OpRemoveWatches, remove.Append(nil))
			c.expectEvent(changed, "/a")
			c.expectReply(xid, jute.CodeOK)
			c.expectEvent(changed, "/a/b")
		})
	}
}

func TestEventOfFiredWatchPrecedesNoWatcher(t *testing.T) {
	t.Parallel()
	c := connectToBusyUnwatchTier(t)
	c.do(get("/a", true), jute.CodeOK)
	remove := &jute.PathInt{Path: "/a", Value: jute.WatchAny}
	xid := c.send(jute.OpRemoveWatches, remove.Append(nil))
	c.expectEvent(changed, "/a")
	c.expectReply(xid, jute.CodeNoWatcher)
}

// wrappingTier hides a watcher's optional methods from its tier, as a custom tier may.
type wrappingTier struct{ tiers.Tier }

type wrappedWatcher struct{ tiers.Watcher }

func (x wrappingTier) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	return x.Tier.AddWatch(path, scope, wrappedWatcher{w})
}

func (x wrappingTier) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return x.Tier.Unwatch(wrappedWatcher{w}, path, scope)
}

func TestEventPrecedesResponseIfTierDoesNotMarkRemoval(t *testing.T) {
	t.Parallel()
	tier := busyUnwatchTier{memtier.New(memtier.Options{})}
	t.Cleanup(tier.Close)
	c := newTestServerWithTier(t, tier.Tier, wrappingTier{tier}).connect()
	c.do(create("/a", ""), jute.CodeOK)
	add := &jute.PathInt{Path: "/a", Value: jute.AddPersistent}
	c.expectReply(c.send(jute.OpAddWatch, add.Append(nil)), jute.CodeOK)

	remove := &jute.PathInt{Path: "/a", Value: jute.WatchAny}
	xid := c.send(jute.OpRemoveWatches, remove.Append(nil))
	c.expectEvent(changed, "/a")
	c.expectReply(xid, jute.CodeOK)
}

func connectToBusyUnwatchTier(t *testing.T) *rawClient {
	tier := busyUnwatchTier{memtier.New(memtier.Options{})}
	t.Cleanup(tier.Close)
	c := newTestServerWithTier(t, tier.Tier, tier).connect()
	c.do(create("/a", ""), jute.CodeOK)
	c.do(create("/a/b", ""), jute.CodeOK)
	return c
}

func TestRemoveWatchesTakesEffectInPipelineOrder(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		tier, pipes := memtier.New(memtier.Options{Contract: memtier.Full}), newPipeListener()
		t.Cleanup(tier.Close)
		newTestServerWithTier(t, tier, tier, withListener(pipes))
		c := pipes.connect(t)
		c.do(create("/a", ""), jute.CodeOK)
		release := tier.Hold()
		xids := []int32{
			c.sendOp(create("/b", "")),
			c.sendOp(get("/a", true)),
			c.send(jute.OpRemoveWatches, jute.AppendInt(jute.AppendString(nil, "/a"), jute.WatchData)),
		}
		synctest.Wait()
		release()
		xids = append(xids, c.sendOp(set("/a", "1")), c.sendOp(get("/a", true)))
		for _, xid := range xids {
			c.expectReply(xid, jute.CodeOK)
		}
		write := c.sendOp(set("/a", "2"))
		c.expectEvent(changed, "/a")
		c.expectReply(write, jute.CodeOK)
	})
}

// A restarted member replays changes that the client has already seen.
func TestPersistentWatchSkipsChangesBeforeClientZxid(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, func(c *testConfig) { c.Alone = func() bool { return true } })
	writer := ts.connect()
	seen := writer.do(create("/a", ""), jute.CodeOK).Zxid + 2
	c := ts.resume(ts.connect(), seen)
	q := jute.SetWatches{
		Since: seen, Data: []string{}, Exist: []string{}, Children: []string{},
		Persistent: []string{}, Recursive: []string{"/"},
	}
	c.sendWithXid(xidSetWatches, jute.OpSetWatches2, q.Append(nil, true))
	c.expectReply(xidSetWatches, jute.CodeOK)
	for _, path := range []string{"/seen1", "/seen2", "/new"} {
		writer.do(create(path, ""), jute.CodeOK)
	}
	c.expectEvent(created, "/new")
}

// Fake time keeps the server from closing the connection before the second write arrives.
func TestReadOnlyConnectionRejectsWritesUntilItCloses(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		l := newPipeListener()
		ts := newReadOnlyCapableServer(t, withListener(l),
			func(c *testConfig) { c.SendOnAfter = time.Hour })
		ts.tier.SetReadOnly(true)
		c := &rawClient{t: t, nc: l.dial()}
		defer c.nc.Close()
		c.handshake(jute.ConnectRequest{Timeout: 30000, HasReadOnly: true, ReadOnly: true})
		c.do(create("/a", ""), jute.CodeNotReadOnly)
		ts.tier.SetReadOnly(false)
		c.do(create("/b", ""), jute.CodeNotReadOnly)
	})
}

// outdatedCache serves reads with watches as an offline agent does from a cache at zxid 1.
type outdatedCache struct{ tiers.Tier }

func (o outdatedCache) Follow(ctx context.Context, q tiers.Query, _ *tiers.Pending) *tiers.Pending {
	v, err := o.Read(ctx, q)
	if q.Watch != nil {
		v.Zxid, v.Unchecked = 1, true
	}
	return tiers.Completed(tiers.Receipt{Zxid: v.Zxid, View: v}, err)
}

// The reply that sets a watch on outdated cached data reports that data's zxid, so that the watch
// misses no change if the client restores it at another server.
func TestWatchOnOutdatedCacheRewindsClientZxid(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, func(c *testConfig) { c.Tier = outdatedCache{c.Tier} })
	c := ts.connect()
	c.do(create("/a", ""), jute.CodeOK)
	c.do(set("/a", "1"), jute.CodeOK)
	if got := c.do(get("/a", true), jute.CodeOK).Zxid; got != 1 {
		t.Errorf("zxid after a watch on outdated data = %d, want 1", got)
	}
	if got := c.do(create("/b", ""), jute.CodeOK).Zxid; got <= 1 {
		t.Errorf("zxid after the agent has reconnected = %d, want that of the write", got)
	}
}

// failingReads fails ordered reads immediately, as a member does that has lost its quorum.
type failingReads struct{ tiers.Tier }

func (failingReads) Follow(context.Context, tiers.Query, *tiers.Pending) *tiers.Pending {
	return tiers.Completed(tiers.Receipt{}, tiers.ErrUnavailable)
}

func TestAddWatchIsNotSetAheadOfEarlierWrite(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, func(c *testConfig) { c.Tier = failingReads{c.Tier} })
	c := ts.connect()
	release := ts.tier.Hold()
	write := c.sendOp(create("/a", ""))
	add := c.send(jute.OpAddWatch, jute.AppendInt(jute.AppendString(nil, "/a"), jute.AddPersistent))
	c.sendWithXid(jute.XidPing, jute.OpPing, nil)
	c.expectReply(jute.XidPing, jute.CodeOK)
	release()
	c.expectReply(write, jute.CodeOK)
	c.expectReply(add, jute.CodeConnectionLoss)
}

// lateFailingRead keeps the first ordered read in flight, and fails it together with the second.
type lateFailingRead struct {
	tiers.Tier
	first *tiers.Pending
}

func (l *lateFailingRead) Follow(context.Context, tiers.Query, *tiers.Pending) *tiers.Pending {
	if l.first == nil {
		l.first = new(tiers.Pending)
		return l.first
	}
	l.first.Complete(tiers.Receipt{}, tiers.ErrUnavailable)
	return tiers.Completed(tiers.Receipt{}, tiers.ErrUnavailable)
}

func TestAddWatchIsNotSetAheadOfWriteThatPrecedesFailedRead(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, func(c *testConfig) { c.Tier = &lateFailingRead{Tier: c.Tier} })
	c := ts.connect()
	release := ts.tier.Hold()
	write, read := c.sendOp(create("/a", "")), c.sendOp(get("/a", false))
	add := c.send(jute.OpAddWatch, jute.AppendInt(jute.AppendString(nil, "/a"), jute.AddPersistent))
	c.sendWithXid(jute.XidPing, jute.OpPing, nil)
	c.expectReply(jute.XidPing, jute.CodeOK)
	release()
	c.expectReply(write, jute.CodeOK)
	c.expectReply(read, jute.CodeConnectionLoss)
	c.expectReply(add, jute.CodeConnectionLoss)
}

// heldRead never completes its ordered read, so that the test can.
type heldRead struct {
	tiers.Tier
	result *tiers.Pending
}

func (h heldRead) Follow(context.Context, tiers.Query, *tiers.Pending) *tiers.Pending {
	return h.result
}

// After a failover, an agent fails the reads that a later write has overtaken.
func TestAddWatchIsNotSetAfterLaterWrite(t *testing.T) {
	t.Parallel()
	read := new(tiers.Pending)
	ts := newTestServer(t, func(c *testConfig) { c.Tier = heldRead{c.Tier, read} })
	c := ts.connect()
	release := ts.tier.Hold()
	first := c.sendOp(create("/a", ""))
	add := c.send(jute.OpAddWatch, jute.AppendInt(jute.AppendString(nil, "/a"), jute.AddPersistent))
	second := c.sendOp(set("/a", "1"))
	c.sendWithXid(jute.XidPing, jute.OpPing, nil)
	c.expectReply(jute.XidPing, jute.CodeOK)
	release()
	c.expectReply(first, jute.CodeOK)
	read.Complete(tiers.Receipt{}, tiers.ErrUnavailable)
	c.expectReply(add, jute.CodeConnectionLoss)
	c.expectReply(second, jute.CodeOK)
}
