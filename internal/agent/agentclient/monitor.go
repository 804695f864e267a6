package agentclient

import (
	"errors"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/peernet"
)

// errSilent closes a connection on which nothing arrives. The peer's host may be down.
var errSilent = errors.New("the member is not responding")

// A client with outstanding requests pings the member after pingInterval without any data, and then
// waits for pingIntervals more. That equals peernet.MaxRoundTrip, so a sudden rise in latency
// causes no failover. monitor uses a shorter interval if a session's timeout is below eight
// seconds.
const (
	pingIntervals = 4
	pingInterval  = peernet.MaxRoundTrip / pingIntervals
)

// monitor closes l if the member stops responding. Without outstanding requests it pings less
// often, because the responses to session heartbeats already show that the member is alive.
//
// Any data from the member's process is a sign of life, including part of a frame and the receipts
// for an upload. The acknowledgements of its kernel or of a relay are not, because a paused member
// causes them too.
//
// A busy process waits longer for the response to a ping, but only while it is still busy; see
// delayMeter. After pingIntervals without load, it would have read any response. A process that was
// busy only before the ping thus leaves as early as an idle one, in time to renew its leases.
func (c *Client) monitor(l *protocol.Link) {
	heard, since := uint64(0), time.Now() // l.Arrivals, and when it last changed
	unanswered := 0                       // the intervals that have begun since the ping
	// A progress report is outstanding like a response, so that a relay detects a silent member as
	// early as its agents. The requests before an interval with frames count as served.
	var reportsServed uint64
	var progress uint64 // l.Progress at the end of the previous interval
	var pinged time.Time
	var allowances [pingIntervals]time.Duration // currentAllowance after each of the last intervals
	for {
		reportsRequested := c.feeds.progressRequests.Load()
		active := c.connected.Load()
		least := c.sessions.minTimeout()
		rtt := time.Duration(l.RoundTrip.Load())
		interval := min(pingInterval, max(least/16, 2*rtt/pingIntervals, 20*time.Millisecond))
		select {
		case <-time.After(interval):
		case <-l.Done():
			return
		}

		if active {
			c.stall.recordInterval(interval, l.Progress() != progress)
		}
		progress = l.Progress()
		if now := l.Arrivals(); now != heard {
			heard, since, unanswered, reportsServed = now, time.Now(), 0, reportsRequested
			continue
		}

		c.rpc.mu.Lock()
		waits := len(c.rpc.calls) > 0 || c.feeds.progressRequests.Load() > reportsServed
		c.rpc.mu.Unlock()
		switch {
		case unanswered > 0:
			allowances[unanswered%pingIntervals] = c.delay.currentAllowance()
			allowance := min(c.delay.allowance(), slices.Max(allowances[:]))
			if unanswered >= pingIntervals && time.Since(pinged) >= allowance {
				l.Fail(errSilent)
				return
			}
			c.delay.sample(&c.work)
			unanswered++
		case waits || time.Since(since) > least/4:
			c.delay.sample(&c.work)
			unanswered = 1
			sent := time.Now()
			c.rpc.start(&call{kind: protocol.KindPing, link: l, urgent: true,
				done: func([]byte, error) { l.RoundTrip.Store(int64(time.Since(sent))) }})
			pinged = sent
		}
	}
}
