package agentclient

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// busyClient connects a client whose process then becomes so busy that each yield, and each
// message to or from the member, waits for the given delay. It returns the client's link.
func (h *testCluster) busyClient(delay time.Duration) (*Client, *protocol.Link) {
	h.t.Helper()
	var busy atomic.Bool
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		return h.net.Host("10.0.1.1").Dial(ctx, addr)
	}
	c := open(Config{Members: h.addrs, Dial: dial}, nil, func() {
		if busy.Load() {
			time.Sleep(delay)
		}
	})
	h.t.Cleanup(func() { c.Close() })
	if err := c.Ready(h.t.Context()); err != nil {
		h.t.Fatal(err)
	}

	busy.Store(true)
	h.net.SetDelay(delay, delay)
	c.rpc.mu.Lock()
	defer c.rpc.mu.Unlock()
	return c, c.rpc.link
}

func TestBusyClientKeepsResponsiveMember(t *testing.T) {
	for _, delay := range []time.Duration{2 * time.Second, 4 * time.Second} {
		faketime.Test(t, func(t *testing.T) {
			c, link := newTestCluster(t, 1, memtier.Options{}).busyClient(delay)
			for range 10 {
				_, _ = c.Read(t.Context(), tiers.Query{Path: "/"}) // may time out
				select {
				case <-link.Done():
					t.Fatalf("delay %v: the link has failed with %v, want it open", delay, link.Err())
				default:
				}
			}
		})
	}
}

func TestClientLeavesSilentMemberAfterItsOwnDelay(t *testing.T) {
	const idle = pingIntervals * pingInterval
	for delay, want := range map[time.Duration]time.Duration{
		0: idle, 200 * time.Millisecond: idle, time.Second: 8 * time.Second,
		6 * time.Second: maxAllowance, time.Minute: maxAllowance,
	} {
		faketime.Test(t, func(t *testing.T) {
			h := newTestCluster(t, 1, memtier.Options{})
			c, link := h.busyClient(delay)
			h.net.Freeze("10.0.0.1")
			defer h.net.Thaw("10.0.0.1")

			start := time.Now()
			c.Follow(t.Context(), tiers.Query{Path: "/"}, nil)
			<-link.Done()
			if !errors.Is(link.Err(), errSilent) {
				t.Errorf("delay %v: the link has failed with %v, want errSilent", delay, link.Err())
			}
			// The ping follows the first whole interval without data.
			if took := time.Since(start); took < want || took > want+2*pingInterval {
				t.Errorf("delay %v: left the member after %v, want %v after the ping", delay, took, want)
			}
		})
	}
}

func TestAllowanceFollowsLongestRecentYield(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var m delayMeter
		for i, step := range []struct{ pause, yield, want time.Duration }{
			{0, time.Second, 8 * time.Second},
			{0, time.Millisecond, 8 * time.Second},
			{0, 2 * time.Second, maxAllowance},
			{delayMemory, time.Millisecond, 8 * time.Millisecond},
		} {
			time.Sleep(step.pause)
			var work sync.WaitGroup
			m.yield = func() { time.Sleep(step.yield) }
			m.sample(&work)
			work.Wait()
			if got := m.allowance(); got != step.want {
				t.Errorf("step %d: allowance() = %v, want %v", i, got, step.want)
			}
		}
	})
}
