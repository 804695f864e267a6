package zkcompat_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/zkcompat"
	"github.com/strata-coord/strata/zkcompat/jute"
)

func TestRemoveWatchesTakesEffectInPipelineOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tier, pipes := memtier.New(memtier.Options{Contract: memtier.Full}), newPipes()
		t.Cleanup(tier.Close)
		newWorldOver(t, tier, tier, func(c *zkcompat.Config) {
			c.Listen.Close()
			c.Listen = pipes
		})
		c := pipes.connect(t)
		c.do(create("/a", ""), 0)
		release := tier.Hold()
		xids := []int32{
			c.node(create("/b", "")),
			c.node(get("/a", true)),
			c.send(jute.OpRemoveWatches, jute.AppendInt(jute.AppendString(nil, "/a"), jute.WatchData)),
		}
		synctest.Wait()
		release()
		xids = append(xids, c.node(set("/a", "1")), c.node(get("/a", true)))
		for _, xid := range xids {
			c.want(xid, 0)
		}
		write := c.node(set("/a", "2"))
		c.event(changed, "/a")
		c.want(write, 0)
	})
}

// A restarted member replays changes that the client has already seen.
func TestPersistentWatchSkipsChangesBeforeClientZxid(t *testing.T) {
	w := newWorld(t, func(c *zkcompat.Config) { c.Alone = func() bool { return true } })
	writer := w.connect()
	seen := writer.do(create("/a", ""), 0).Zxid + 2
	c := w.resume(w.connect(), seen)
	q := jute.SetWatches{
		Since: seen, Data: []string{}, Exist: []string{}, Children: []string{},
		Persistent: []string{}, Recursive: []string{"/"},
	}
	c.sendAs(-8, jute.OpSetWatches2, q.Append(nil, true))
	c.want(-8, 0)
	for _, path := range []string{"/seen1", "/seen2", "/new"} {
		writer.do(create(path, ""), 0)
	}
	c.event(created, "/new")
}

func TestReadOnlyConnectionRejectsWritesUntilItCloses(t *testing.T) {
	w := newMinority(t, func(c *zkcompat.Config) { c.SendOnAfter = time.Hour })
	w.tier.SetReadOnly(true)
	c := w.connectReadOnly()
	c.do(create("/a", ""), jute.CodeNotReadOnly)
	w.tier.SetReadOnly(false)
	c.do(create("/b", ""), jute.CodeNotReadOnly)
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

func TestWatchOnOutdatedCacheRewindsClientZxid(t *testing.T) {
	w := newWorld(t, func(c *zkcompat.Config) { c.Tier = outdatedCache{c.Tier} })
	c := w.connect()
	c.do(create("/a", ""), 0)
	c.do(set("/a", "1"), 0)
	if got := c.do(get("/a", true), 0).Zxid; got != 1 {
		t.Errorf("zxid after a watch on outdated data = %d, want 1", got)
	}
	if got := c.do(create("/b", ""), 0).Zxid; got <= 1 {
		t.Errorf("zxid after the agent has reconnected = %d, want that of the write", got)
	}
}

// failingReads fails ordered reads immediately, as a member does that has lost its quorum.
type failingReads struct{ tiers.Tier }

func (failingReads) Follow(context.Context, tiers.Query, *tiers.Pending) *tiers.Pending {
	return tiers.Completed(tiers.Receipt{}, tiers.ErrUnavailable)
}

func TestAddWatchIsNotSetAheadOfEarlierWrite(t *testing.T) {
	w := newWorld(t, func(c *zkcompat.Config) { c.Tier = failingReads{c.Tier} })
	c := w.connect()
	release := w.tier.Hold()
	write := c.node(create("/a", ""))
	add := c.send(jute.OpAddWatch, jute.AppendInt(jute.AppendString(nil, "/a"), jute.AddPersistent))
	c.sendAs(jute.XidPing, jute.OpPing, nil)
	c.want(jute.XidPing, 0)
	release()
	c.want(write, 0)
	c.want(add, jute.CodeConnectionLoss)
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
	w := newWorld(t, func(c *zkcompat.Config) { c.Tier = &lateFailingRead{Tier: c.Tier} })
	c := w.connect()
	release := w.tier.Hold()
	write, read := c.node(create("/a", "")), c.node(get("/a", false))
	add := c.send(jute.OpAddWatch, jute.AppendInt(jute.AppendString(nil, "/a"), jute.AddPersistent))
	c.sendAs(jute.XidPing, jute.OpPing, nil)
	c.want(jute.XidPing, 0)
	release()
	c.want(write, 0)
	c.want(read, jute.CodeConnectionLoss)
	c.want(add, jute.CodeConnectionLoss)
}
