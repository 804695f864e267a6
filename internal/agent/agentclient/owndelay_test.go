package agentclient

import (
	"context"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// processLoad is the simulated load of a client's process, in nanoseconds.
type processLoad struct{ yield, backlog atomic.Int64 }

// onceBusyClient connects a client that has just measured a delay of two seconds, and is idle now.
func (h *testCluster) onceBusyClient() (*Client, *processLoad) {
	h.t.Helper()
	load := new(processLoad)
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		return h.net.Host("10.0.1.1").Dial(ctx, addr)
	}
	c := open(Config{Members: h.addrs[:1], Dial: dial}, nil,
		func() { time.Sleep(time.Duration(load.yield.Load())) })
	h.t.Cleanup(func() { c.Close() })
	c.delay.mu.Lock()
	c.delay.backlog = func() time.Duration { return time.Duration(load.backlog.Load()) }
	c.delay.mu.Unlock()
	if err := c.Ready(h.t.Context()); err != nil {
		h.t.Fatal(err)
	}

	load.yield.Store(int64(2 * time.Second))
	var work sync.WaitGroup
	c.delay.sample(&work)
	work.Wait()
	load.yield.Store(0)
	return c, load
}

func linkOf(c *Client) *protocol.Link {
	c.rpc.mu.Lock()
	defer c.rpc.mu.Unlock()
	return c.rpc.link
}

func TestIdleHolderLeavesSilentMemberInTimeToRenew(t *testing.T) {
	for _, timeout := range []time.Duration{2 * time.Second, 4 * time.Second, 10 * time.Second} {
		// A Go session renews 20 times per timeout, and ends a tenth early. A ZooKeeper client
		// pings three times per timeout, and disconnects after two thirds without a response.
		for every, limit := range map[time.Duration]time.Duration{
			timeout / 20: timeout * 9 / 10, timeout / 3: timeout * 2 / 3,
		} {
			faketime.Test(t, func(t *testing.T) {
				h := newTestCluster(t, 2, memtier.Options{})
				c, _ := h.onceBusyClient()
				l, err := c.Sessions().Open(t.Context(), timeout, func(error) {})
				if err != nil {
					t.Fatal(err)
				}
				if _, err := tiers.Do(t.Context(), c, tiers.Txn{Session: l.ID, Ops: []tiers.Op{
					{Kind: tiers.OpCreate, Path: "/lock", Mode: tiers.Ephemeral, ACL: tiers.OpenACL},
				}}); err != nil {
					t.Fatal(err)
				}
				for range 3 {
					time.Sleep(every)
					c.Touch(l.ID)
				}
				time.Sleep(maxHeartbeatDelay)
				before := c.sessions.SafeUntil(l.ID)

				h.net.Freeze("10.0.0.1")
				defer h.net.Thaw("10.0.0.1")
				end := before.Add(limit - timeout)
				for time.Until(end) > every {
					time.Sleep(every)
					c.Touch(l.ID)
				}
				time.Sleep(time.Until(end))
				if got := c.Member(); got != "m2" || !c.sessions.SafeUntil(l.ID).After(before) {
					t.Errorf("timeout %v, heartbeats every %v: after %v at member %q, want a renewal at m2",
						timeout, every, limit, got)
				}
			})
		}
	}
}

func TestWaitForSilentMemberFollowsCurrentLoad(t *testing.T) {
	const idle = pingIntervals * pingInterval
	for name, tc := range map[string]struct{ yield, backlog, busyFor, want time.Duration }{
		"idle":                     {0, 0, 0, idle},
		"slow yields":              {2 * time.Second, 0, time.Minute, maxAllowance},
		"fast yields, long queues": {0, 2 * time.Second, time.Minute, maxAllowance},
		"less busy than before":    {0, time.Second / 2, time.Minute, 4 * time.Second},
		"idle during the silence":  {0, 2 * time.Second, 3 * time.Second, 2*time.Second + idle},
	} {
		faketime.Test(t, func(t *testing.T) {
			h := newTestCluster(t, 1, memtier.Options{})
			c, load := h.onceBusyClient()
			link := linkOf(c)
			load.yield.Store(int64(tc.yield))
			load.backlog.Store(int64(tc.backlog))
			defer time.AfterFunc(tc.busyFor, func() { load.backlog.Store(0) }).Stop()
			h.net.Freeze("10.0.0.1")
			defer h.net.Thaw("10.0.0.1")

			start := time.Now()
			c.Follow(t.Context(), tiers.Query{Path: "/"}, nil)
			<-link.Done()
			if took := time.Since(start); took < tc.want || took > tc.want+2*pingInterval {
				t.Errorf("%s: left the member after %v, want %v after the ping", name, took, tc.want)
			}
		})
	}
}

func TestSchedulerBacklogCountsWaitingGoroutines(t *testing.T) {
	const perProcessor = 20
	var stop atomic.Bool
	var work sync.WaitGroup
	defer work.Wait()
	defer stop.Store(true)
	for range perProcessor * runtime.GOMAXPROCS(0) {
		work.Go(func() {
			for !stop.Load() {
				runtime.Gosched()
			}
		})
	}
	want := perProcessor * timeSlice
	if got := schedulerBacklog(); got < want/2 || got >= maxAllowance {
		t.Errorf("schedulerBacklog() = %v, want about %v", got, want)
	}
}
