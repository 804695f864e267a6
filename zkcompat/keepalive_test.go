package zkcompat_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// sendBacklog sends so many large writes that the last ones stay in the socket while the tier is
// blocked, followed by a ping.
func (c *rawClient) sendBacklog() (requests int32) {
	requests = 8
	for range requests {
		c.sendOp(set("/", strings.Repeat("x", 900<<10)))
	}
	c.sendWithXid(jute.XidPing, jute.OpPing, nil)
	return requests
}

// A client whose writes wait for longer than the session timeout keeps its session. It receives
// ping replies, although its own pings are queued behind the writes.
func TestBackloggedClientReceivesKeepalives(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		const timeout, duration = 4 * time.Second, time.Minute
		l := newPipeListener()
		ts := newTestServer(t, withListener(l))
		c := l.connect(t)
		release := ts.tier.Hold()
		var work sync.WaitGroup
		var requests int32
		work.Go(func() { requests = c.sendBacklog() })
		for start, lastReply := time.Now(), time.Now(); time.Since(start) < duration; lastReply = time.Now() {
			c.expectReply(jute.XidPing, jute.CodeOK)
			if silent := time.Since(lastReply); silent > timeout/2 {
				t.Fatalf("the server sent nothing for %v, want at most %v", silent, timeout/2)
			}
		}
		release()
		for xid := int32(1); xid <= 8; {
			if r := c.recv(); r.Xid == xid && r.Code == jute.CodeOK {
				xid++
			} else if r.Xid != jute.XidPing {
				t.Fatalf("reply = xid %d, code %d; want xid %d, code 0", r.Xid, r.Code, xid)
			}
		}
		work.Wait()
		if requests != 8 {
			t.Errorf("sent %d requests, want 8", requests)
		}
	})
}

func TestBackloggedClientReceivesKeepalivesOverTCP(t *testing.T) {
	t.Parallel()
	forEachIOMode(t, func(t *testing.T, mode option) {
		ts := newTestServer(t, mode)
		c := ts.dial()
		c.handshake(jute.ConnectRequest{Timeout: 2000})
		release := ts.tier.Hold()
		var work sync.WaitGroup
		work.Go(func() { c.sendBacklog() })
		c.expectReply(jute.XidPing, jute.CodeOK)
		release()
		for xid := int32(1); xid <= 8; {
			if r := c.recv(); r.Xid == xid {
				xid++
			}
		}
		work.Wait()
	})
}
