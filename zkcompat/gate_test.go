package zkcompat_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/traffic"
)

// setLimit replaces the limits of g with l.
func setLimit(t *testing.T, g *gate.Gate, l traffic.Limit) {
	t.Helper()
	if err := g.Set([]traffic.Limit{l}); err != nil {
		t.Fatal(err)
	}
}

// setTag sets the tag by which limits identify the client.
func (c *rawClient) setTag(name string) {
	c.t.Helper()
	q := jute.AuthRequest{Scheme: "tag", Auth: []byte(name)}
	c.expectReply(c.send(jute.OpAuth, q.Append(nil)), jute.CodeOK)
}

// With a concurrency limit of one, a client's other writes wait at the gate. All of its requests,
// including unlimited reads, get replies in order. Other clients are not delayed.
func TestConcurrencyLimitQueuesRequestsInOrder(t *testing.T) {
	t.Parallel()
	forEachIOMode(t, func(t *testing.T, mode option) {
		g := gate.New()
		ts := newTestServer(t, mode, withGate(g))
		noisy, quiet := ts.connect(), ts.connect()
		noisy.do(get("/", false), jute.CodeOK) // sent before the limit exists
		setLimit(t, g, traffic.Limit{Tag: "noisy", Op: "write", Concurrent: 1})
		noisy.setTag("noisy")
		release := ts.tier.Hold()
		var want []int32
		for i := range 5 {
			want = append(want, noisy.sendOp(create(fmt.Sprint("/n", i), "")),
				noisy.sendOp(get("/", false)))
		}
		for i := range 5 {
			quiet.sendOp(create(fmt.Sprint("/q", i), ""))
		}
		oneWaiting := func() bool { return g.Counts(time.Now())[0].Waiting == 1 }
		ts.waitFor("one request waits at the gate", oneWaiting)
		ts.waitFor("seven requests are outstanding", func() bool {
			return ts.server.Stats().Outstanding == 2+5
		})
		release()
		for _, xid := range want {
			noisy.expectReply(xid, jute.CodeOK)
		}
		for i := range 5 {
			quiet.expectReply(int32(i+1), jute.CodeOK)
		}
		if c := g.Counts(time.Now())[0]; c.Held == 0 {
			t.Errorf("gate count = %+v, want Held > 0", c)
		}

		// A client that disconnects with queued requests must release its slot.
		release = ts.tier.Hold()
		for range 5 {
			noisy.sendOp(set("/n0", ""))
		}
		ts.waitFor("one request waits at the gate", oneWaiting)
		noisy.nc.Close()
		release()
		ts.waitFor("one connection remains", func() bool { return ts.server.Stats().Connections == 1 })
		next := ts.connect()
		next.setTag("noisy")
		next.do(set("/n0", ""), jute.CodeOK)
	})
}

// A client keeps its session during long throttling, even if it sends no pings.
func TestThrottledClientKeepsSession(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		l, g := newPipeListener(), gate.New()
		ts := newTestServer(t, withListener(l), withGate(g))
		noisy := l.connect(t)
		setLimit(t, g, traffic.Limit{Session: fmt.Sprintf("%x", noisy.SessionID), Rate: 0.001})
		const requests = 30
		var work sync.WaitGroup
		work.Go(func() {
			for range requests {
				noisy.sendOp(get("/", false))
			}
		})
		start := time.Now()
		for i := range int32(requests) {
			noisy.expectReply(i+1, jute.CodeOK)
		}
		work.Wait()
		// The first reply is immediate. Each of the others takes a quarter of the session timeout.
		if took := time.Since(start); took.Round(time.Second) != (requests-1)*time.Second {
			t.Errorf("%d replies took %v, want %v", requests, took, (requests-1)*time.Second)
		}
		quiet := l.connect(t)
		start = time.Now()
		for range requests {
			quiet.do(get("/", false), jute.CodeOK)
		}
		if took := time.Since(start); took > 0 {
			t.Errorf("an unlimited client waited %v, want no delay", took)
		}
		if n := ts.server.Stats().Connections; n != 2 {
			t.Errorf("connections = %d, want 2", n)
		}
	})
}
