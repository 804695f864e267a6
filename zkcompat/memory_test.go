package zkcompat_test

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// Clients that never finish their requests cannot exceed the memory limit together, and other
// clients are still served.
func TestIncompleteRequestsStayWithinMemoryLimit(t *testing.T) {
	t.Parallel()
	longtest.Require(t)
	forEachIOMode(t, func(t *testing.T, mode option) {
		ts := newTestServer(t, mode, func(c *testConfig) { c.MaxMemory = 4 << 20 })
		part := jute.AppendInt(nil, 1_000_000)
		part = append(part, make([]byte, 900_000)...)
		good := ts.connect()
		for i := range 20 {
			c, noSession := ts.connect(), ts.dial()
			for _, c := range []*rawClient{c, noSession} {
				_, _ = c.nc.Write(part) // the server may have closed the connection
			}
			good.do(create(fmt.Sprint("/", i), strings.Repeat("x", 1_000_000)), jute.CodeOK)
		}
		ts.waitFor("the server drops 30 connections", func() bool {
			return ts.server.Stats().Dropped >= 30
		})
		if n := strings.Count(ts.log.String(), "client memory limit reached"); n != 1 {
			t.Errorf("the memory limit was logged %d times, want once", n)
		}
		good.do(get("/1", false), jute.CodeOK)
	})
}

func TestLargeMultiReadIsIntactUpToReplyLimit(t *testing.T) {
	t.Parallel()
	forEachIOMode(t, func(t *testing.T, mode option) {
		ts := newTestServer(t, mode)
		c := ts.connect()
		big, small := bytes.Repeat([]byte("0123456789"), 90_000), []byte("small")
		c.do(create("/big", string(big)), jute.CodeOK)
		c.do(create("/small", string(small)), jute.CodeOK)
		var ops []jute.NodeOp
		for range 10 {
			ops = append(ops, get("/big", false), get("/none", false), get("/small", false),
				list("/", false))
		}
		xid := c.send(jute.OpMultiRead, jute.AppendMulti(nil, ops))
		after := c.sendOp(get("/big", false))
		r := c.expectReply(xid, jute.CodeOK)
		for i := range ops {
			var h jute.MultiHeader
			var s jute.Stat
			if err := h.Decode(r.Decoder); err != nil {
				t.Fatal(err)
			}
			switch i % 4 {
			case 0, 2:
				want := [][]byte{big, nil, small}[i%4]
				if got := r.Buffer(); !bytes.Equal(got, want) || s.Decode(r.Decoder) != nil ||
					int(s.DataLength) != len(want) {
					t.Fatalf("part %d = %d bytes with stat %+v, want the %d bytes that were stored",
						i, len(got), s, len(want))
				}
			case 1:
				if code := r.Int(); h.Op != jute.OpError || code != int32(jute.CodeNoNode) {
					t.Fatalf("part %d = %+v with code %d, want a NoNode error", i, h, code)
				}
			case 3:
				if got := r.Strings(); len(got) != 3 {
					t.Fatalf("part %d = %q, want 3 children", i, got)
				}
			}
		}
		if got := c.expectReply(after, jute.CodeOK).Buffer(); !bytes.Equal(got, big) {
			t.Errorf("getData after the multiRead returned %d bytes, want the %d that were stored",
				len(got), len(big))
		}
		for range 2 {
			ops = append(ops, ops...)
		}
		ops = append(ops, ops...) // now reads /big 80 times
		c.expectReply(c.send(jute.OpMultiRead, jute.AppendMulti(nil, ops)), jute.CodeBadArguments)
		if !strings.Contains(ts.log.String(), "request less data at a time") {
			t.Errorf("log = %q, want advice to request less data", ts.log)
		}
		c.do(get("/small", false), jute.CodeOK)
	})
}

// A client restores more watches than the server registers in one batch. It receives each missed
// event, one reply, and later events.
func TestSetWatchesRestoresManyWatchesInBatches(t *testing.T) {
	t.Parallel()
	forEachIOMode(t, func(t *testing.T, mode option) {
		const n = 10_000
		ts := newTestServer(t, mode)
		c := ts.connect()
		c.do(create("/there", ""), jute.CodeOK)
		q := jute.SetWatches{Since: 1 << 40, Data: []string{}, Children: []string{"/there"},
			Persistent: []string{"/p"}, Recursive: []string{"/r"}}
		for i := range n {
			q.Exist = append(q.Exist, fmt.Sprint("/", i))
			if i%1000 == 500 {
				q.Exist = append(q.Exist, "/there")
			}
		}
		c.sendWithXid(xidSetWatches, jute.OpSetWatches2, q.Append(nil, true))
		c.sendWithXid(jute.XidPing, jute.OpPing, nil)
		last := c.sendOp(exists("/there", false))
		events := 0
		for {
			r := c.recv()
			if r.Xid == jute.XidEvent {
				events++
				continue
			}
			if r.Xid == xidSetWatches {
				break
			}
			if r.Xid != jute.XidPing {
				t.Fatalf("got a reply with xid %d, want an event, a ping or the setWatches reply", r.Xid)
			}
		}
		if events != n/1000 {
			t.Errorf("missed events = %d, want %d", events, n/1000)
		}
		for r := c.recv(); r.Xid != last; r = c.recv() {
			if r.Xid != jute.XidPing {
				t.Fatalf("got a reply with xid %d, want a ping or xid %d", r.Xid, last)
			}
		}
		for _, path := range []string{"/0", fmt.Sprint("/", n-1), "/p", "/r"} {
			x := c.sendOp(create(path, ""))
			c.expectEvent(tiers.NodeCreated, path)
			c.expectReply(x, jute.CodeOK)
		}
	})
}

// While the tier is slow, large requests wait in their sockets and all complete eventually. Small
// requests are served in the meantime.
func TestLargeRequestsWaitForMemory(t *testing.T) {
	forEachIOMode(t, func(t *testing.T, mode option) {
		const clients = 20
		ts := newTestServer(t, mode, func(c *testConfig) { c.MaxMemory = 8 << 20 })
		ts.server.AllowStalls(time.Minute) // these clients do read, but may be scheduled late
		good := ts.connect()
		var all []*rawClient
		for range clients {
			all = append(all, ts.connect())
		}
		release := ts.tier.Hold()
		var sent sync.WaitGroup
		for i, c := range all {
			sent.Go(func() { c.sendOp(create(fmt.Sprint("/", i), strings.Repeat("x", 1_000_000))) })
		}
		sent.Wait() // the socket buffers absorb the requests
		ts.waitFor("a request is outstanding", func() bool { return ts.server.Stats().Outstanding > 0 })
		if n := ts.server.Stats().Outstanding; n > 8 {
			t.Errorf("%d requests of 1 MB are in flight, want at most 8 with a limit of 8 MiB", n)
		}
		good.sendWithXid(jute.XidPing, jute.OpPing, nil)
		good.expectReply(jute.XidPing, jute.CodeOK)
		release()
		for _, c := range all {
			c.expectReply(1, jute.CodeOK)
		}
		if n := ts.server.Stats().Dropped; n != 0 {
			t.Errorf("dropped connections = %d, want 0", n)
		}
	})
}
