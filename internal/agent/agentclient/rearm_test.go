package agentclient

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// eventChan is a watcher that sends its events to a channel.
type eventChan chan tiers.Event

func (h eventChan) Notify(ev tiers.Event) { h <- ev }

func TestMissedDeletionIsReportedAfterReconnect(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c := h.client()
		created, err := tiers.Do(t.Context(), c, tiers.Txn{
			Ops: []tiers.Op{create("/a", tiers.Persistent)},
		})
		if err != nil {
			t.Fatal(err)
		}
		events := make(eventChan, 10)
		if _, err := c.Read(t.Context(), tiers.Query{
			Path: "/a", Watch: &tiers.WatchSpec{Watcher: events, Scope: tiers.ScopeData},
		}); err != nil {
			t.Fatal(err)
		}
		h.kill(0)
		if _, err := tiers.Do(t.Context(), h.Tier, tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpDelete, Path: "/a", Version: tiers.AnyVersion},
		}}); err != nil {
			t.Fatal(err)
		}
		h.start(0)
		if ev := <-events; ev.Type != tiers.NodeDeleted || ev.Zxid < created.Zxid {
			t.Errorf("event = %v at zxid %v, want NodeDeleted at %v or later",
				ev.Type, ev.Zxid, created.Zxid)
		}
	})
}

func TestDetachDuringFailoverReleasesSession(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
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
			t.Fatal("test setup: the failover finished before Detach")
		}
		c.Sessions().Detach(l)
		if <-time.After(time.Second); h.holders() != 0 {
			t.Error("the member still has a holder after Detach")
		}
	})
}

func TestRearmWithoutChangeSendsNoEvent(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c, events := h.client(), make(eventChan, 10)
		if _, err := c.Read(t.Context(), tiers.Query{
			Path: "/", Watch: &tiers.WatchSpec{Watcher: events, Scope: tiers.ScopeData},
		}); err != nil {
			t.Fatal(err)
		}
		h.kill(0)
		h.staleUntil = time.Now().Add(time.Second)
		h.start(0)
		<-time.After(3 * time.Second)
		if len(events) > 0 || c.Member() == "" {
			t.Errorf("connected to %q with event %+v, want a member and no event", c.Member(), <-events)
		}
		if _, err := tiers.Do(t.Context(), c, tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpSetData, Path: "/", Version: tiers.AnyVersion},
		}}); err != nil {
			t.Fatal(err)
		}
		select {
		case <-events:
		case <-time.After(time.Second):
			t.Error("no event within 1s of the change")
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
func TestSessionIsReclaimedOnlyFromOwnLateAttach(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		h.net.SetDelay(20*time.Millisecond, 20*time.Millisecond)
		c, lost := h.client(), make(chan error, 1)
		l, err := c.Sessions().Open(t.Context(), time.Minute, func(err error) { lost <- err })
		if err != nil {
			t.Fatal(err)
		}
		h.loseAttachResponse(c)
		attachElsewhere := func() {
			_, err := h.Sessions.Attach(t.Context(), l.ID, l.Password[:], time.Minute,
				func(error) {})
			if err != nil {
				t.Fatal(err)
			}
			<-time.After(time.Second)
		}
		if attachElsewhere(); len(lost) > 0 || h.holders() != 1 {
			t.Errorf("holders after the late attach = %d, want 1 and no session loss", h.holders())
		}
		if attachElsewhere(); len(lost) != 1 || h.holders() != 0 {
			t.Errorf("holders after another client attached = %d, want 0 and one session loss",
				h.holders())
		}
	})
}

func TestSlowRecoveryContinuesWhileItProgresses(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 2, memtier.Options{})
		c := h.client()
		const watches = 100
		events := make(eventChan, watches)
		for i := range watches {
			_, err := c.Read(t.Context(), tiers.Query{
				Path:  fmt.Sprintf("/nowhere-%d", i),
				Watch: &tiers.WatchSpec{Watcher: events, Scope: tiers.ScopeData},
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
			t.Errorf("Read() after rearming %d watches = %v, want nil", watches, err)
		}
	})
}
