package client

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// eventChan is a watcher that sends its events to a channel.
type eventChan chan tiers.Event

func (h eventChan) Notify(ev tiers.Event) { h <- ev }

// A missed deletion is reported with a zxid that the watcher has not seen.
func TestMissedDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c := h.client()
		made, err := tiers.Do(t.Context(), c, tiers.Txn{
			Ops: []tiers.Op{create("/a", tiers.Persistent)},
		})
		if err != nil {
			t.Fatal(err)
		}
		told := make(eventChan, 10)
		if _, err := c.Read(t.Context(), tiers.Query{
			Path: "/a", Watch: &tiers.WatchSpec{Watcher: told, Scope: tiers.ScopeData},
		}); err != nil {
			t.Fatal(err)
		}
		h.kill(0)
		if _, err := tiers.Do(t.Context(), h.tree, tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpDelete, Path: "/a", Version: tiers.AnyVersion},
		}}); err != nil {
			t.Fatal(err)
		}
		h.start(0)
		if ev := <-told; ev.Type != tiers.NodeDeleted || ev.Zxid < made.Zxid {
			t.Errorf("told %v as of %v, after %v", ev.Type, ev.Zxid, made.Zxid)
		}
	})
}

func TestDetachDuringFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 2, memtier.Options{})
		h.net.SetDelay(20*time.Millisecond, 20*time.Millisecond)
		c := h.client()
		l, err := c.Sessions().Open(t.Context(), time.Minute, func(err error) { t.Error(err) })
		if err != nil {
			t.Fatal(err)
		}
		if c.Member() == "m1" {
			h.kill(0)
		} else {
			h.kill(1)
		}
		for h.holders() == 0 {
			<-time.After(time.Millisecond)
		}
		if c.Member() != "" {
			t.Fatal("the answer is there already: this shows nothing")
		}
		c.Sessions().Detach(l)
		if <-time.After(time.Second); h.holders() != 0 {
			t.Error("the member believes that it has a holder")
		}
	})
}

func TestRearmWithoutChangeSendsNoEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c, told := h.client(), make(eventChan, 10)
		if _, err := c.Read(t.Context(), tiers.Query{
			Path: "/", Watch: &tiers.WatchSpec{Watcher: told, Scope: tiers.ScopeData},
		}); err != nil {
			t.Fatal(err)
		}
		h.kill(0)
		h.staleUntil = time.Now().Add(time.Second)
		h.start(0)
		<-time.After(3 * time.Second)
		if len(told) > 0 || c.Member() == "" {
			t.Errorf("at %q, told %+v", c.Member(), <-told)
		}
		if _, err := tiers.Do(t.Context(), c, tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpSetData, Path: "/", Version: tiers.AnyVersion},
		}}); err != nil {
			t.Fatal(err)
		}
		select {
		case <-told:
		case <-time.After(time.Second):
			t.Error("not told of a change")
		}
	})
}

// holders counts the connections that hold a session other than the client's own.
func (h *testCluster) holders() (n int) {
	for _, s := range h.servers {
		if s == nil {
			continue
		}
		s.EachAgent(func(_ tiers.Tier, sessions, _ int) { n += min(sessions, 1) })
	}
	return n
}

// loseAttachResponse makes c reconnect twice, and drops the attach response of the first
// reconnection.
func (h *testCluster) loseAttachResponse(c *Client) {
	wait := func(ok func() bool) {
		for !ok() {
			<-time.After(time.Millisecond)
		}
	}
	for range 2 {
		h.net.Reset("10.0.0.1", "10.0.1.1")
		wait(func() bool { return h.holders() == 0 })
		wait(func() bool { return h.holders() == 1 })
	}
	wait(func() bool { return c.Member() != "" })
}

// The client reclaims a session that its own lost attempt moved, but not one that another took.
func TestOwnLateAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		h.net.SetDelay(20*time.Millisecond, 20*time.Millisecond)
		c, cut := h.client(), make(chan error, 1)
		l, err := c.Sessions().Open(t.Context(), time.Minute, func(err error) { cut <- err })
		if err != nil {
			t.Fatal(err)
		}
		h.loseAttachResponse(c)
		take := func() {
			_, err := h.sessions.Attach(t.Context(), l.ID, l.Password[:], time.Minute,
				func(error) {})
			if err != nil {
				t.Fatal(err)
			}
			<-time.After(time.Second)
		}
		if take(); len(cut) > 0 || h.holders() != 1 {
			t.Errorf("%d members have it after the late attempt", h.holders())
		}
		if take(); len(cut) != 1 || h.holders() != 0 {
			t.Errorf("%d members have it after somebody else has taken it", h.holders())
		}
	})
}

func TestSlowRecoveryContinuesWhileItProgresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 2, memtier.Options{})
		c := h.client()
		const watches = 100
		told := make(eventChan, watches)
		for i := range watches {
			_, err := c.Read(t.Context(), tiers.Query{
				Path:  fmt.Sprintf("/nowhere-%d", i),
				Watch: &tiers.WatchSpec{Watcher: told, Scope: tiers.ScopeData},
			})
			if !errors.Is(err, tiers.ErrNoNode) {
				t.Fatal(err)
			}
		}
		h.slow = make(chan time.Duration, 1)
		h.slow <- stallTimeout / 50
		h.kill(int(c.Member()[1] - '1'))
		ctx, cancel := context.WithTimeout(t.Context(), 3*stallTimeout)
		defer cancel()
		if _, err := c.Read(ctx, tiers.Query{Path: "/"}); err != nil {
			t.Errorf("after %d watches: %v", watches, err)
		}
	})
}
