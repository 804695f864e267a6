package zkcompat_test

import (
	"bytes"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// eachWay runs a test with connections that have goroutines, and with such that have none where
// there are loops.
func eachWay(t *testing.T, test func(t *testing.T, way option)) {
	t.Run("loops", func(t *testing.T) { test(t, func(*zkcompat.Config) {}) })
	t.Run("streams", func(t *testing.T) {
		// no *net.TCPListener
		test(t, func(c *zkcompat.Config) { c.Listen = struct{ net.Listener }{c.Listen} })
	})
}

// Clients that begin requests and don't end them take no more memory together than they may, and
// others are served.
func TestUnfinishedRequestsAreBounded(t *testing.T) {
	longtest.Require(t)
	eachWay(t, func(t *testing.T, way option) {
		w := newWorld(t, way, func(c *zkcompat.Config) { c.MaxMemory = 4 << 20 })
		part := jute.AppendInt(nil, 1_000_000)
		part = append(part, make([]byte, 900_000)...)
		good := w.connect()
		for i := range 20 {
			c, stranger := w.connect(), w.dial()
			for _, c := range []*raw{c, stranger} {
				_, _ = c.nc.Write(part) // it may be closed already
			}
			good.do(create(fmt.Sprint("/", i), strings.Repeat("x", 1_000_000)), 0)
		}
		w.until(func() bool { return w.server.Stats().Dropped >= 30 })
		if n := strings.Count(w.log.String(), "client memory limit reached"); n != 1 {
			t.Errorf("the log says it %d times", n)
		}
		good.do(get("/1", false), 0)
	})
}

// A reply is as long as it may be, and no longer; what is large in it comes as it is.
func TestLongReplies(t *testing.T) {
	eachWay(t, func(t *testing.T, way option) {
		w := newWorld(t, way)
		c := w.connect()
		big, small := bytes.Repeat([]byte("0123456789"), 90_000), []byte("small")
		c.do(create("/big", string(big)), 0)
		c.do(create("/small", string(small)), 0)
		var ops []jute.NodeOp
		for range 10 {
			ops = append(ops, get("/big", false), get("/none", false), get("/small", false), list("/", false))
		}
		xid := c.send(jute.OpMultiRead, jute.AppendMulti(nil, ops))
		after := c.node(get("/big", false))
		r := c.want(xid, 0)
		for i := range ops {
			var h jute.MultiHeader
			var s jute.Stat
			if err := h.Decode(r.Decoder); err != nil {
				t.Fatal(err)
			}
			switch i % 4 {
			case 0, 2:
				want := [][]byte{big, nil, small}[i%4]
				if got := r.Buffer(); !bytes.Equal(got, want) || s.Decode(r.Decoder) != nil || int(s.DataLength) != len(want) {
					t.Fatalf("part %d: %d bytes, %+v", i, len(got), s)
				}
			case 1:
				if code := r.Int(); h.Op != jute.OpError || code != int32(jute.CodeNoNode) {
					t.Fatalf("part %d: %+v, %d", i, h, code)
				}
			case 3:
				if got := r.Strings(); len(got) != 3 {
					t.Fatalf("part %d: %q", i, got)
				}
			}
		}
		if got := c.want(after, 0).Buffer(); !bytes.Equal(got, big) {
			t.Errorf("behind it: %d bytes", len(got))
		}
		for range 2 {
			ops = append(ops, ops...)
		}
		ops = append(ops, ops...) // 80 times
		c.want(c.send(jute.OpMultiRead, jute.AppendMulti(nil, ops)), jute.CodeBadArguments)
		if !strings.Contains(w.log.String(), "request less data at a time") {
			t.Errorf("log: %s", w.log)
		}
		c.do(get("/small", false), 0)
	})
}

// A client comes back with more watches than are armed at once: it gets each event that it has
// missed, one reply, and what follows.
func TestManyWatchesComeBack(t *testing.T) {
	eachWay(t, func(t *testing.T, way option) {
		const n = 10_000
		w := newWorld(t, way)
		c := w.connect()
		c.do(create("/there", ""), 0)
		q := jute.SetWatches{Since: 1 << 40, Data: []string{}, Children: []string{"/there"}, Persistent: []string{"/p"}, Recursive: []string{"/r"}}
		for i := range n {
			q.Exist = append(q.Exist, fmt.Sprint("/", i))
			if i%1000 == 500 {
				q.Exist = append(q.Exist, "/there")
			}
		}
		c.sendAs(-8, jute.OpSetWatches2, q.Append(nil, true))
		c.sendAs(jute.XidPing, jute.OpPing, nil)
		last := c.node(exists("/there", false))
		events := 0
		for {
			r := c.recv()
			if r.Xid == jute.XidEvent {
				events++
				continue
			}
			if r.Xid == -8 {
				break
			}
			if r.Xid != jute.XidPing {
				t.Fatalf("reply to %d", r.Xid)
			}
		}
		if events != n/1000 {
			t.Errorf("%d events", events)
		}
		for r := c.recv(); r.Xid != last; r = c.recv() {
			if r.Xid != jute.XidPing {
				t.Fatalf("reply to %d", r.Xid)
			}
		}
		for _, path := range []string{"/0", fmt.Sprint("/", n-1), "/p", "/r"} {
			x := c.node(create(path, ""))
			c.event(tiers.NodeCreated, path)
			c.want(x, 0)
		}
	})
}

// While answers are late, long requests wait at their clients, and all are done in the end; short
// ones are served beside them.
func TestLongRequestsWaitForRoom(t *testing.T) {
	eachWay(t, func(t *testing.T, way option) {
		const clients = 20
		w := newWorld(t, way, func(c *zkcompat.Config) { c.MaxMemory = 8 << 20 })
		w.server.AllowStalls(time.Minute) // all clients of this test read, as soon as they get a processor
		good := w.connect()
		var all []*raw
		for range clients {
			all = append(all, w.connect())
		}
		release := w.tier.Hold()
		var sent sync.WaitGroup
		for i, c := range all {
			sent.Go(func() { c.node(create(fmt.Sprint("/", i), strings.Repeat("x", 1_000_000))) })
		}
		sent.Wait() // into sockets' buffers
		w.until(func() bool { return w.server.Stats().Outstanding > 0 })
		if n := w.server.Stats().Outstanding; n > 8 {
			t.Errorf("%d requests of 1 MB are under way in 8 MiB", n)
		}
		good.sendAs(jute.XidPing, jute.OpPing, nil)
		good.want(jute.XidPing, 0)
		release()
		for _, c := range all {
			c.want(1, 0)
		}
		if n := w.server.Stats().Dropped; n != 0 {
			t.Errorf("%d clients were sent away", n)
		}
	})
}
