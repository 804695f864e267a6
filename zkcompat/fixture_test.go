package zkcompat_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"flag"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/logqueue"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/internal/zkhost"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/zkcompat"
)

func TestMain(m *testing.M) {
	// The parallel tests mostly wait for real timeouts, so the default of one per CPU is too low.
	if err := flag.Set("test.parallel", "16"); err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(m)
}

// testTimeout limits every wait for something that must happen.
const testTimeout = 20 * time.Second

// testServer is a zkcompat.Server that serves an in-memory tier.
type testServer struct {
	t        *testing.T
	tier     *memtier.Tier
	sessions *memtier.Sessions
	server   *zkcompat.Server
	log      *logBuffer
}

// testConfig is a server's configuration, together with the state of a simulated node.
type testConfig struct {
	zkcompat.Config
	simulatedNode
}

// simulatedNode is embedded more deeply than Config, so that the fields of Config take precedence.
type simulatedNode struct{ zkhost.Host }

func (c testConfig) listen() (*zkcompat.Server, error) {
	c.Node = &c.Host
	return zkcompat.Listen(c.Config)
}

type option func(*testConfig)

func newTestServer(t *testing.T, opts ...option) *testServer {
	tier := memtier.New(memtier.Options{})
	t.Cleanup(tier.Close)
	return newTestServerWithTier(t, tier, tier, opts...)
}

// newTestServerWithTier serves top, which is tier or wraps it. Tests use tier to block requests
// and inject errors.
func newTestServerWithTier(t *testing.T, tier *memtier.Tier, top tiers.Tier, opts ...option) *testServer {
	t.Helper()
	ts := &testServer{t: t, tier: tier, log: new(logBuffer)}
	ts.log.queued = logqueue.Open(slog.New(slog.NewTextHandler(ts.log, nil))).Logger
	ts.sessions = memtier.NewSessions(top, 50*time.Millisecond, time.Minute)
	t.Cleanup(ts.sessions.Stop)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var cfg testConfig
	cfg.Config = zkcompat.Config{
		Listen: l, Tier: ts.sessions.Tier(), Sessions: ts.sessions, Logger: ts.log.queued,
	}
	cfg.Host = zkhost.Host{
		EachDataWatch: tier.EachDataWatch, WatchesOf: tier.WatchesOf,
		Info: func() zkhost.Info {
			s := tier.Stats()
			_, _, watches := tier.WatchStats()
			return zkhost.Info{
				Mode: "standalone", Version: "0.1", Built: time.Unix(1735786999, 0), ID: 1,
				Zxid: tier.Zxid(), Znodes: s.Znodes, Ephemerals: s.Ephemerals,
				DataBytes: s.DataBytes, Sessions: s.Sessions, Watches: watches,
			}
		},
	}
	for _, o := range opts {
		o(&cfg)
	}
	if ts.server, err = cfg.listen(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		if err := ts.server.Close(ctx); err != nil {
			t.Error(err)
		}
		if n := ts.server.Stats().Outstanding; n != 0 {
			t.Errorf("outstanding requests after Close = %d, want 0", n)
		}
		if watchers, _, _ := tier.WatchStats(); watchers != 0 {
			t.Errorf("watchers after Close = %d, want 0", watchers)
		}
	})
	return ts
}

// logBuffer collects the server's log. It is safe for concurrent use.
type logBuffer struct {
	queued *slog.Logger // shares its queue with the server

	mu   sync.Mutex
	text []byte
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.text = append(b.text, p...)
	return len(p), nil
}

func (b *logBuffer) String() string {
	logqueue.Flush(context.Background(), b.queued)
	b.mu.Lock()
	defer b.mu.Unlock()
	return string(b.text)
}

// dial opens a TCP connection without a session.
func (ts *testServer) dial() *rawClient {
	ts.t.Helper()
	nc, err := net.Dial("tcp", ts.server.Addr().String())
	if err != nil {
		ts.t.Fatal(err)
	}
	if err := nc.SetDeadline(time.Now().Add(testTimeout)); err != nil {
		ts.t.Fatal(err)
	}
	ts.t.Cleanup(func() { nc.Close() })
	return &rawClient{t: ts.t, nc: nc, replyTimeout: testTimeout}
}

// connect opens a session.
func (ts *testServer) connect() *rawClient {
	ts.t.Helper()
	return ts.dial().openSession()
}

// resume attaches to the session of another connection.
func (ts *testServer) resume(old *rawClient, seen int64) *rawClient {
	ts.t.Helper()
	c := ts.dial()
	c.handshake(jute.ConnectRequest{Timeout: 30000, SessionID: old.SessionID,
		Password: old.Password[:], LastZxidSeen: seen})
	return c
}

// fourLetterWord sends word on a new connection and returns the whole response.
func (ts *testServer) fourLetterWord(word string) string {
	ts.t.Helper()
	others := ts.server.Stats().Connections
	c := ts.dial()
	c.write([]byte(word))
	b, err := io.ReadAll(c.nc)
	c.nc.Close()
	ts.waitFor("the connection is released", func() bool { return ts.server.Stats().Connections <= others })
	var reset *net.OpError
	if err != nil && !errors.As(err, &reset) {
		ts.t.Fatal(err)
	}
	return string(b)
}

func (ts *testServer) waitFor(description string, cond func() bool) {
	ts.t.Helper()
	polltest.Until(ts.t, description, time.Millisecond, testTimeout, cond)
}

// withListener replaces the TCP listener.
func withListener(replacement net.Listener) option {
	return func(cfg *testConfig) {
		cfg.Listen.Close()
		cfg.Listen = replacement
	}
}

func withGate(g *gate.Gate) option { return func(cfg *testConfig) { cfg.Gate = g } }

// forEachIOMode runs test with connections on event loops (if the platform has them), and with
// one goroutine per connection.
func forEachIOMode(t *testing.T, test func(t *testing.T, mode option)) {
	t.Run("event loops", func(t *testing.T) { test(t, func(*testConfig) {}) })
	t.Run("goroutines", func(t *testing.T) {
		// The server uses event loops only for a *net.TCPListener.
		test(t, func(c *testConfig) { c.Listen = struct{ net.Listener }{c.Listen} })
	})
}

// pipeListener is an in-memory listener, which also works on fake time.
type pipeListener struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func newPipeListener() *pipeListener {
	return &pipeListener{conns: make(chan net.Conn), done: make(chan struct{})}
}

func (p *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.done:
		return nil, net.ErrClosed
	}
}

func (p *pipeListener) Close() error {
	p.once.Do(func() { close(p.done) })
	return nil
}

func (p *pipeListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 2181} }

func (p *pipeListener) dial() net.Conn {
	client, server := net.Pipe()
	p.conns <- server
	return client
}

// connect opens a session with a timeout of four seconds.
func (p *pipeListener) connect(t *testing.T) *rawClient {
	t.Helper()
	c := &rawClient{t: t, nc: p.dial()}
	t.Cleanup(func() { c.nc.Close() })
	c.handshake(jute.ConnectRequest{Timeout: 4000})
	return c
}
