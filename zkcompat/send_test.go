package zkcompat_test

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

// The client requests far more data than a socket buffers before it reads anything. All replies,
// and an event among them, still arrive in order.
func TestSlowReaderReceivesAllRepliesInOrder(t *testing.T) {
	t.Parallel()
	const requests, size = 200, 1 << 17
	ts := newTestServer(t)
	slow, writer := ts.connect(), ts.connect()
	slow.do(create("/big", strings.Repeat("x", size)), jute.CodeOK)
	slow.do(create("/watched", ""), jute.CodeOK)
	slow.do(get("/watched", true), jute.CodeOK)
	first := slow.xid + 1
	for range requests {
		slow.sendOp(get("/big", false))
	}
	writer.do(set("/watched", "new"), jute.CodeOK)
	events := 0
	for xid := first; xid < first+requests || events == 0; { // the event may arrive last
		r := slow.recv()
		if r.Xid == jute.XidEvent && events == 0 {
			events++
			continue
		}
		if r.Xid != xid || len(r.Buffer()) != size {
			t.Fatalf("got a reply with xid %d, want xid %d with all of its data", r.Xid, xid)
		}
		xid++
	}
	slow.do(get("/big", false), jute.CodeOK)
}

// Each watcher rereads the znode with a new watch after each event, and must see the change.
func TestManyWatchersReceiveEveryEvent(t *testing.T) {
	t.Parallel()
	const watchers, rounds = 50, 20
	ts := newTestServer(t)
	ts.connect().do(create("/watched", ""), jute.CodeOK)
	clients := make([]*rawClient, watchers)
	for i := range clients {
		clients[i] = ts.connect()
		clients[i].do(get("/watched", true), jute.CodeOK)
	}
	writer := ts.connect()
	for round := range rounds {
		writer.do(set("/watched", strings.Repeat("v", round)), jute.CodeOK)
		for _, c := range clients {
			c.expectEvent(tiers.NodeDataChanged, "/watched")
			c.sendOp(get("/watched", true))
		}
		for _, c := range clients {
			if r := c.expectReply(c.xid, jute.CodeOK); len(r.Buffer()) != round {
				t.Fatalf("round %d: getData after the event returned older data", round)
			}
		}
	}
}
