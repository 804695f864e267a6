package zkcompat_test

import (
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
)

func TestEventLoopServesConnectionsWithoutGoroutines(t *testing.T) {
	const many = 100
	ts := newTestServer(t)
	before := runtime.NumGoroutine()
	cs := make([]*rawClient, many)
	for i := range cs {
		cs[i] = ts.connect()
	}
	cs[0].do(create("/a", "0"), jute.CodeOK)
	for round := range 3 {
		for i, c := range cs {
			c.do(set("/a", strings.Repeat("x", i)), jute.CodeOK)
		}
		for _, c := range cs {
			c.do(get("/a", round == 2), jute.CodeOK)
		}
		if n := runtime.NumGoroutine(); ts.server.HasEventLoops() && n >= before+many {
			t.Errorf("%d new goroutines for %d connections, want fewer than one each", n-before, many)
		}
	}
	xid := cs[0].sendOp(set("/a", "last"))
	for _, c := range cs {
		c.expectEvent(tiers.NodeDataChanged, "/a")
	}
	cs[0].expectReply(xid, jute.CodeOK)
}

// With event loops, many concurrent requests occupy few goroutines. Otherwise the rest of the
// process, such as a Raft leader, would be scheduled only after all of them.
func TestConcurrentRequestsUseFewGoroutines(t *testing.T) {
	const many = 200
	ts := newTestServer(t)
	cs := make([]*rawClient, many)
	for i := range cs {
		cs[i] = ts.connect()
	}
	before := runtime.NumGoroutine()
	release := ts.tier.Hold()
	for _, c := range cs {
		c.sendOp(get("/", true))
	}
	ts.waitFor("all requests are outstanding", func() bool { return ts.server.Stats().Outstanding == many })
	if n := runtime.NumGoroutine() - before; ts.server.HasEventLoops() && n > many/4 {
		t.Errorf("%d new goroutines for %d waiting clients, want at most one per four clients", n, many)
	}
	release()
	for _, c := range cs {
		c.expectReply(c.xid, jute.CodeOK)
	}
}

// Requests of any size, including the connect request, may be split across writes or share one.
// Other clients are served in the meantime.
func TestFragmentedRequestsAreReassembled(t *testing.T) {
	t.Parallel()
	forEachIOMode(t, func(t *testing.T, mode option) {
		ts := newTestServer(t, mode)
		c, other := ts.dial(), ts.connect()
		connect := jute.ConnectRequest{Timeout: 30000, Password: make([]byte, 16)}
		frames := zkclient.Frames(connect.Append(nil))
		sizes := []int{0, 1, 100, 5000, 70_000, 900_000, 3}
		for i, size := range sizes {
			h := jute.RequestHeader{Xid: int32(i + 1), Op: jute.OpCreate}
			q := create("/"+strconv.Itoa(i), strings.Repeat("x", size))
			frames = append(frames, zkclient.Frames(q.Append(h.Append(nil)))...)
		}
		for n := 1; len(frames) > 0; n = n*3/2 + 1 {
			n = min(n, len(frames), 200_000)
			c.write(frames[:n])
			frames = frames[n:]
			other.do(get("/", false), jute.CodeOK)
		}
		c.readFrame() // the connect response
		for i := range sizes {
			c.expectReply(int32(i+1), jute.CodeOK)
		}
		for i, size := range sizes {
			if r := other.do(get("/"+strconv.Itoa(i), false), jute.CodeOK); len(r.Buffer()) != size {
				t.Errorf("data of request %d is incomplete, want %d bytes", i, size)
			}
		}
	})
}

func TestConnectionClosesOnDisconnectMoveAndShutdown(t *testing.T) {
	t.Parallel()
	forEachIOMode(t, func(t *testing.T, mode option) {
		ts := newTestServer(t, mode)
		disconnected, moved, idle := ts.connect(), ts.connect(), ts.connect()
		disconnected.nc.Close()
		ts.waitFor("the disconnected client is removed", func() bool {
			return ts.server.Stats().Connections == 2
		})
		resumed := ts.resume(moved, 0)
		moved.expectClosed()
		ts.waitFor("the moved session's old connection is removed", func() bool {
			return ts.server.Stats().Connections == 2
		})
		resumed.do(get("/", false), jute.CodeOK)
		if err := ts.server.Close(t.Context()); err != nil {
			t.Error(err)
		}
		idle.expectClosed()
		resumed.expectClosed()
	})
}
