package zkcompat_test

import (
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// connectRecorder is a traffic sink that records how long each connect request was throttled.
type connectRecorder struct {
	mu   sync.Mutex
	held []time.Duration // guarded by mu
}

func (*connectRecorder) Sample(uint32) (weight int, full, wanted bool) { return 1, true, true }
func (*connectRecorder) RecordEvent(*traffic.Event)                    {}
func (*connectRecorder) RecordLeft(*traffic.Left)                      {}

func (c *connectRecorder) Record(r *traffic.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.Op == traffic.OpConnect {
		c.held = append(c.held, r.Held)
	}
}

// At the session limit, a new client waits for a free slot. Existing clients keep working and can
// reconnect. A delay is recorded only for the client that waited.
func TestSessionLimitDelaysNewClients(t *testing.T) {
	t.Parallel()
	forEachIOMode(t, func(t *testing.T, mode option) {
		g, recorder := gate.New(), new(connectRecorder)
		ts := newTestServer(t, mode, func(c *testConfig) { c.Gate, c.Traffic = g, recorder })
		setLimit(t, g, traffic.Limit{Client: "127.0.0.1", Sessions: 2})
		count := func() gate.Count { return g.Counts(time.Now())[0] }
		first, second := ts.connect(), ts.connect()
		queueClient := func() *rawClient {
			c, q := ts.dial(), jute.ConnectRequest{Timeout: 30000, Password: make([]byte, 16)}
			c.writeFrame(q.Append(nil))
			ts.waitFor("one client is waiting", func() bool { return count().Waiting == 1 })
			return c
		}
		if resumed := ts.resume(second, 0); resumed.SessionID != second.SessionID {
			t.Errorf("resumed session = %#x, want %#x", resumed.SessionID, second.SessionID)
		}
		ts.waitFor("the gate counts two sessions", func() bool { return count().HasSessions == 2 })
		third := queueClient()
		first.do(get("/", false), jute.CodeOK)
		first.nc.Close()
		err := third.ConnectResponse.Decode(jute.NewDecoder(third.readFrame()))
		if err != nil || third.SessionID == 0 {
			t.Fatalf("handshake after a slot was freed = session %#x, %v; want a session",
				third.SessionID, err)
		}
		third.do(get("/", false), jute.CodeOK)
		recorder.mu.Lock()
		if h := recorder.held; len(h) != 3 || h[0] != 0 || h[1] != 0 || h[2] <= 0 {
			t.Errorf("recorded connect delays = %v, want a delay only for the third of three clients", h)
		}
		recorder.mu.Unlock()
		if ts.server.HasEventLoops() { // only an event loop notices a disconnect while the client waits
			queueClient().nc.Close()
			ts.waitFor("no client is waiting", func() bool { return count().Waiting == 0 })
		}
		if c := count(); c.Held == 0 || c.HasSessions != 2 {
			t.Errorf("gate count = %+v, want Held > 0 and 2 sessions", c)
		}
	})
}

// connFromIP is a connection that reports ip as its remote address.
type connFromIP struct {
	net.Conn
	ip string
}

func (c connFromIP) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.ip), Port: 4000} }

func TestSessionLimitDisconnectsBeforeHandshakeTimeout(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		l, g := newPipeListener(), gate.New()
		newTestServer(t, withListener(l), withGate(g))
		setLimit(t, g, traffic.Limit{Client: "10.0.0.0/24", Sessions: 1})
		connectFrom := func(ip string) *rawClient {
			ours, theirs := net.Pipe()
			t.Cleanup(func() { ours.Close() })
			l.conns <- connFromIP{theirs, ip}
			c, q := &rawClient{t: t, nc: ours}, jute.ConnectRequest{Timeout: 30000,
				Password: make([]byte, 16)}
			c.writeFrame(q.Append(nil))
			return c
		}
		connectFrom("10.0.0.7").readFrame()
		start := time.Now()
		overLimit := connectFrom("10.0.0.8")
		connectFrom("10.0.1.1").readFrame()
		if took := time.Since(start); took > 0 {
			t.Errorf("a client outside the limited subnet waited %v, want no delay", took)
		}
		overLimit.expectClosed()
		if took := time.Since(start).Round(time.Second); took != 9*time.Second {
			t.Errorf("the client over the limit was disconnected after %v, want 9s", took)
		}
	})
}

// A request that exceeds the watch limit completes when another watch fires, or after a quarter of
// the session timeout.
func TestWatchLimitDelaysExtraWatch(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		l, g := newPipeListener(), gate.New()
		newTestServer(t, withListener(l), withGate(g))
		noisy, quiet := l.connect(t), l.connect(t)
		for i := range 4 {
			quiet.do(create(fmt.Sprint("/", i), ""), jute.CodeOK)
		}
		noisy.do(get("/0", true), jute.CodeOK) // set before the limit exists
		setLimit(t, g, traffic.Limit{Session: fmt.Sprintf("%x", noisy.SessionID), Watches: 2})
		expectLatency := func(q jute.NodeOp, minLatency, maxLatency time.Duration) {
			t.Helper()
			start := time.Now()
			noisy.do(q, jute.CodeOK)
			if took := time.Since(start); took < minLatency || took > maxLatency {
				t.Errorf("%v %s took %v, want %v to %v", q.Op, q.Path, took, minLatency, maxLatency)
			}
		}
		expectLatency(get("/1", true), 0, 0)
		expectLatency(get("/1", true), 0, 0) // the client already has this watch
		expectLatency(get("/2", false), 0, 0)
		children := jute.NodeOp{Op: jute.OpGetChildren2, Path: "/1", Watch: true}
		expectLatency(children, time.Second, time.Second)
		expectLatency(children, 0, 0)

		start := time.Now()
		xid := noisy.sendOp(get("/3", true))
		time.Sleep(500 * time.Millisecond)
		quiet.do(set("/0", ""), jute.CodeOK)
		noisy.expectEvent(tiers.NodeDataChanged, "/0")
		quiet.do(set("/1", ""), jute.CodeOK)
		noisy.expectEvent(tiers.NodeDataChanged, "/1")
		noisy.expectReply(xid, jute.CodeOK)
		if took := time.Since(start); took > 900*time.Millisecond {
			t.Errorf("the request took %v, want at most 900ms because two watches fired", took)
		}
		for i := range 4 {
			quiet.do(get(fmt.Sprint("/", i), true), jute.CodeOK)
		}
		if took := time.Since(start); took > 900*time.Millisecond {
			t.Errorf("requests of an unlimited client finished after %v, want at most 900ms", took)
		}
	})
}
