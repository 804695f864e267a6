package agentclient

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sideband"
)

// stallMeter measures for how long the client's writes have not been reaching the leader. They can
// stall on either of two links, and it is safe for concurrent use.
//
// A stall on the client's own link also stops heartbeats and pings, so the client reconnects. That
// renews its sessions, but the resent writes may stall the next connection too. The meter therefore
// adds up the time in which connections were active and delivered nothing. Time without a member
// and recoveries do not count.
//
// A stall between the member and the leader is reported with each response to heartbeats.
type stallMeter struct {
	onLink, atMember atomic.Int64 // in nanoseconds
	left             time.Time    // when leaveStalledMember last acted; guarded by dispatcher.mu
}

var _ sideband.StallReporter = (*stallMeter)(nil)

// WritesStalledFor implements sideband.StallReporter.
func (s *stallMeter) WritesStalledFor() time.Duration {
	return time.Duration(max(s.onLink.Load(), s.atMember.Load()))
}

// recordDelivery records that the active connection has delivered a write or a heartbeat.
func (s *stallMeter) recordDelivery() {
	if s.onLink.Load() != 0 {
		s.onLink.Store(0)
	}
}

// recordInterval records a period with an active connection, and whether a transfer advanced in it.
func (s *stallMeter) recordInterval(d time.Duration, progress bool) {
	if progress {
		s.recordDelivery()
	} else {
		s.onLink.Add(int64(d))
	}
}

const (
	// memberStallTimeout is how long a member's writes may stall before the client tries another.
	memberStallTimeout = 10 * time.Second
	// memberStallPause is the minimum time between two such attempts. The client may reach no other
	// member.
	memberStallPause = time.Minute
)

var errMemberStalled = errors.New("the member's writes do not reach the leader")

// leaveStalledMember closes the member connection if the member's writes have stalled. It is called
// after the member has dropped a write.
func (c *Client) leaveStalledMember() {
	if time.Duration(c.stall.atMember.Load()) < memberStallTimeout {
		return
	}
	c.rpc.mu.Lock()
	defer c.rpc.mu.Unlock()
	if c.rpc.link != nil && time.Since(c.stall.left) >= memberStallPause {
		c.stall.left = time.Now()
		c.rpc.link.Fail(errMemberStalled)
	}
}

// withProgressTimeout returns a context for a request to the member. It is canceled once a whole
// timeout has passed in which no transfer on the current connection has advanced.
func (c *Client) withProgressTimeout(
	ctx context.Context, timeout time.Duration,
) (context.Context, context.CancelFunc) {
	l := c.rpc.activeLink()
	if l == nil {
		return context.WithTimeout(ctx, timeout)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	progress, done := l.Progress(), make(chan struct{})
	go func() {
		defer close(done)
		for retry.Sleep(ctx, timeout) == nil && l.Progress() != progress {
			progress = l.Progress()
		}
		cancel(context.DeadlineExceeded)
	}()
	return ctx, func() {
		cancel(nil)
		<-done
	}
}
