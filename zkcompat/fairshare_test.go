package zkcompat_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// minShare is the number of in-flight requests that a connection may always have.
const minShare = 32

// A client that is the only active one may have hundreds of requests in flight. Once others are
// active, their requests wait behind at most minShare of its requests.
func TestFairShareLimitsInFlightRequestsOfBusyClient(t *testing.T) {
	t.Parallel()
	forEachIOMode(t, func(t *testing.T, mode option) {
		const many = 500
		ts := newTestServer(t, mode)
		ts.server.SetActivityPeriod(time.Hour)
		noisy := ts.dial()
		// the share applies for a quarter of this timeout
		noisy.handshake(jute.ConnectRequest{Timeout: 60_000})
		noisy.do(create("/n", ""), jute.CodeOK)
		flood := func(inFlight int) (release func()) {
			release = ts.tier.Hold()
			for range many {
				noisy.sendOp(set("/n", ""))
			}
			ts.waitFor("the requests are in flight", func() bool {
				return ts.server.Stats().Outstanding >= inFlight
			})
			return release
		}
		expectReplies := func() {
			for xid := noisy.xid - many + 1; xid <= noisy.xid; xid++ {
				noisy.expectReply(xid, jute.CodeOK)
			}
		}
		release := flood(many)
		release()
		expectReplies()

		var quiet []*rawClient
		for range minShare {
			c := ts.connect()
			c.do(get("/", false), jute.CodeOK)
			quiet = append(quiet, c)
		}
		release = flood(minShare)
		for _, c := range quiet {
			c.sendOp(get("/n", false))
			c.sendWithXid(jute.XidPing, jute.OpPing, nil)
			c.expectReply(jute.XidPing, jute.CodeOK) // the read is now in flight
		}
		release()
		for _, c := range quiet {
			r := c.expectReply(c.xid, jute.CodeOK)
			r.Buffer()
			if n := r.stat().Version - many; n > minShare {
				t.Errorf("%d writes of the busy client preceded a read, want at most %d", n, minShare)
			}
		}
		expectReplies()
	})
}

// If no request completes, as during an election, a ping behind many requests still gets a timely
// reply. The limit is lifted once the other clients have been idle for a while.
func TestFairShareLimitExpires(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		const many = 100
		l := newPipeListener()
		ts := newTestServer(t, withListener(l))
		noisy := l.connect(t)
		for range minShare {
			l.connect(t).do(get("/", false), jute.CodeOK)
		}
		var work sync.WaitGroup
		flood := func() (release func()) {
			release = ts.tier.Hold()
			work.Go(func() {
				for range many {
					noisy.sendOp(set("/", ""))
				}
				noisy.sendWithXid(jute.XidPing, jute.OpPing, nil)
			})
			synctest.Wait()
			return release
		}
		for _, c := range []struct {
			inFlight int
			ping     time.Duration // expected latency of the ping
		}{{minShare, time.Second}, {many, 0}} {
			start, release := time.Now(), flood()
			if n := ts.server.Stats().Outstanding; n != c.inFlight {
				t.Errorf("requests in flight = %d, want %d", n, c.inFlight)
			}
			noisy.expectReply(jute.XidPing, jute.CodeOK)
			if took := time.Since(start); took != c.ping {
				t.Errorf("ping latency = %v, want %v", took, c.ping)
			}
			work.Wait()
			release()
			for xid := noisy.xid - many + 1; xid <= noisy.xid; xid++ {
				noisy.expectReply(xid, jute.CodeOK)
			}
			time.Sleep(time.Second)
		}
	})
}
