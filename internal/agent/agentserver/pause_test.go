package agentserver

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const (
	largeValue = 1 << 20
	// readsToPause and readsToClose are numbers of large values that exceed the link's two limits.
	readsToPause, readsToClose = 70, 140
)

// pauseTest is both the tier of a server and its agent. The agent reads all frames, but sends no
// receipts until resume is called.
type pauseTest struct {
	tiers.Tier
	t       *testing.T
	link    *protocol.Link
	welcome protocol.Welcome
	ac      *agentConn
	last    uint64
	values  []byte // the values overlap, so that they are distinct but need little memory
	names   []string
	bypass  func(protocol.Message) // if not nil, it replaces link.Send; see ignoreWindow

	mu          sync.Mutex // guards the remaining fields
	started     []string   // the paths of the requests that have reached the tier
	responses   map[uint64]error
	confirming  bool
	unconfirmed uint64
	held        []func() // complete the ordered reads; nil unless those are held
}

// oneConnListener accepts one connection.
type oneConnListener struct {
	net.Listener
	conn net.Conn
}

func (l *oneConnListener) Accept() (c net.Conn, err error) {
	if c, l.conn = l.conn, nil; c == nil {
		err = net.ErrClosed
	}
	return c, err
}

func (l *oneConnListener) Close() error { return nil }

func runPauseTest(t *testing.T, relay bool, test func(*testing.T, *pauseTest)) {
	faketime.Test(t, func(t *testing.T) {
		tree := memtier.New(memtier.Options{})
		t.Cleanup(tree.Close)
		sessions := memtier.NewSessions(tree, time.Second, time.Minute)
		t.Cleanup(sessions.Stop)
		here, there := net.Pipe()
		x := &pauseTest{
			Tier: tree, t: t, link: protocol.NewLink(here, protocol.ClientBuffer),
			values: make([]byte, 2*largeValue), names: make([]string, 2*largeValue/24),
			responses: make(map[uint64]error),
		}
		s := Serve(&oneConnListener{conn: there}, Config{
			Tier: x, Sessions: sessions, FeedsOnly: relay,
			Who:   func(net.Conn) (Agent, error) { return Agent{Trusted: true}, nil },
			Ready: func() error { return nil }, Routes: func() []string { return nil },
		})
		t.Cleanup(func() { s.Close() })

		x.send(protocol.KindHello, &protocol.Hello{DelaysReceipts: true})
		f, err := x.link.Read()
		if err := errors.Join(err, wire.Unmarshal(f.Body, &x.welcome)); err != nil {
			t.Fatal(err)
		}
		x.ac = s.connections()[0]
		x.link.ReturnConfirms, x.link.MaxBody = true, 1000
		go x.receive()
		test(t, x)
	})
}

func (x *pauseTest) receive() {
	for f, err := x.link.Read(); err == nil; f, err = x.link.Read() {
		x.mu.Lock()
		switch {
		case f.Kind == protocol.KindResponse:
			var r protocol.Response
			_ = wire.Unmarshal(f.Body, &r) // large bodies are discarded, and some have other types
			x.responses[f.Number] = r.Err.Decode()
		case f.Kind != protocol.KindConfirm:
		case x.confirming:
			x.link.SendReceipt(f.Number)
		default:
			x.unconfirmed = f.Number
		}
		x.mu.Unlock()
	}
}

// resume confirms all data from now on, and waits until the member is idle.
func (x *pauseTest) resume() {
	x.mu.Lock()
	x.confirming = true
	x.link.SendReceipt(x.unconfirmed)
	x.mu.Unlock()
	synctest.Wait()
}

// record notes the start of a request, and returns the result that its path specifies.
func (x *pauseTest) record(path string) (v tiers.View) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.started = append(x.started, path)
	n := len(x.started)
	switch path {
	case "/value":
		v.Data = x.values[n:][:largeValue]
	case "/old version":
		v.Data, v.History = x.values[n:][:largeValue], make([]tiers.Revision, 1)
	case "/parts":
		v.Parts = []tiers.PartResult{{View: tiers.View{Data: x.values[n:][:largeValue]}}}
	case "/listing":
		v.Children = x.names[:largeValue/24]
	case "/changing listing":
		v.Children = x.names[n:][:largeValue/24]
	case "/long names":
		v.Children = slices.Repeat([]string{strings.Repeat("n", 1<<10)}, largeValue>>10)
	case "/long ACL":
		v.ACL = []tiers.ACL{{Who: tiers.Identity{ID: string(x.values[:largeValue])}}}
	}
	return v
}

func (x *pauseTest) Read(_ context.Context, q tiers.Query) (tiers.View, error) {
	return x.record(q.Path), nil
}

func (x *pauseTest) Follow(_ context.Context, q tiers.Query, _ *tiers.Pending) *tiers.Pending {
	p, v := new(tiers.Pending), x.record(q.Path)
	complete := func() { p.Complete(tiers.Receipt{View: v}, nil) }
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.held == nil {
		complete()
	} else {
		x.held = append(x.held, complete)
	}
	return p
}

func (x *pauseTest) Submit(_ context.Context, txn tiers.Txn) *tiers.Pending {
	x.record(txn.Ops[0].Path)
	return tiers.Completed(tiers.Receipt{}, nil)
}

// send sends a frame, waits until the member is idle, and returns the frame's number.
func (x *pauseTest) send(kind protocol.Kind, body ...any) uint64 {
	x.last++
	send := x.link.Send
	if x.bypass != nil {
		send = x.bypass
	}
	send(protocol.Message{
		Kind: kind, Number: x.last, Urgent: kind.Urgent(), Body: func() []any { return body },
	})
	synctest.Wait()
	return x.last
}

func (x *pauseTest) read(kind protocol.Kind, path string) uint64 {
	return x.send(kind, new(protocol.EncodeQuery(&tiers.Query{Path: path, Want: tiers.WantData})))
}

func (x *pauseTest) write(path string, size int) uint64 {
	op := tiers.Op{Kind: tiers.OpSetData, Path: path, Data: x.values[:size]}
	return x.send(protocol.KindSubmit, new(protocol.EncodeTxn(&tiers.Txn{Ops: []tiers.Op{op}})))
}

func (x *pauseTest) cancel(n uint64) {
	x.link.Send(protocol.Message{Kind: protocol.KindCancel, Number: n})
	synctest.Wait()
}

// burst starts n reads, which complete together once the link's writer is waiting for a receipt.
func (x *pauseTest) burst(n int, path string) {
	x.read(protocol.KindRead, "/value")
	x.mu.Lock()
	x.held = []func(){}
	x.mu.Unlock()
	for range n {
		x.read(protocol.KindRead, path)
	}

	x.mu.Lock()
	held := x.held
	x.held, x.started = nil, nil
	x.mu.Unlock()
	for _, complete := range held {
		complete()
	}
	synctest.Wait()
}

func (x *pauseTest) response(n uint64) (answered bool, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	err, answered = x.responses[n]
	return answered, err
}

func (x *pauseTest) wantAnswered(want bool, numbers ...uint64) {
	x.t.Helper()
	for _, n := range numbers {
		if got, _ := x.response(n); got != want {
			x.t.Errorf("request %d has a response: %v, want %v", n, got, want)
		}
	}
}

func (x *pauseTest) wantStarted(want ...string) {
	x.t.Helper()
	x.mu.Lock()
	defer x.mu.Unlock()
	if !slices.Equal(x.started, want) {
		x.t.Errorf("started requests = %q, want %q", x.started, want)
	}
}

func (x *pauseTest) wantOpen(want bool) {
	x.t.Helper()
	if err := x.ac.link.Err(); (err == nil) != want {
		x.t.Errorf("the connection's error is %v, want it open: %v", err, want)
	}
}

func TestOnlyLivenessRequestsOvertakePause(t *testing.T) {
	runPauseTest(t, false, func(_ *testing.T, x *pauseTest) {
		x.burst(readsToPause, "/value")
		queued := []uint64{
			x.write("/1", 0), x.read(protocol.KindFollow, "/2"), x.write("/3", 0),
			x.read(protocol.KindRead, "/4"), x.send(protocol.KindOpen, &protocol.Attach{}),
			x.send(protocol.KindAttach, &protocol.Attach{Session: 7}),
			x.send(protocol.KindClose, &protocol.CloseSession{}), x.write("/5", 0),
		}
		x.wantAnswered(true, x.send(protocol.KindPing), x.send(protocol.KindTouch, []int64{}),
			x.send(protocol.KindClock))
		x.wantAnswered(false, queued...)
		x.wantStarted()

		x.resume()
		x.wantAnswered(true, queued...)
		x.wantStarted("/1", "/2", "/3", "/4", "/5")
		if x.ac.backlog.inUse() {
			x.t.Error("the backlog is still in use after the pause")
		}
	})
}

func TestPauseStartsNoRequestAboveTheLimit(t *testing.T) {
	runPauseTest(t, false, func(t *testing.T, x *pauseTest) {
		for range readsToClose {
			x.read(protocol.KindFollow, "/value")
		}
		const fit = 64
		for len(x.responses) < 10 { // each response lets one more request start
			if got, want := len(x.started), fit+len(x.responses); got != want {
				t.Fatalf("%d requests have started after %d responses, want %d", got, len(x.responses), want)
			}
			x.link.SendReceipt(x.unconfirmed)
			synctest.Wait()
		}
	})
}

func TestHardLimitAppliesToWhatAPauseCannotBound(t *testing.T) {
	for name, c := range map[string]struct {
		path string
		open bool
	}{
		"values":           {"/value", true},
		"values in parts":  {"/parts", true},
		"one listing":      {"/listing", true},
		"changing listing": {"/changing listing", false},
		"old versions":     {"/old version", false},
	} {
		t.Run(name, func(t *testing.T) {
			runPauseTest(t, false, func(t *testing.T, x *pauseTest) {
				if !x.welcome.Pauses {
					t.Error("Welcome.Pauses = false, want true")
				}
				x.burst(readsToClose, c.path)
				x.wantOpen(c.open)
			})
		})
	}
}

func TestEventsClosePausedConnectionAtTheHardLimit(t *testing.T) {
	runPauseTest(t, false, func(_ *testing.T, x *pauseTest) {
		x.burst(readsToClose, "/value")
		w := &agentWatch{conn: x.ac}
		for i := range readsToClose {
			if i == readsToPause {
				x.wantOpen(true)
			}
			w.Notify(tiers.Event{ACL: tiers.OpenACL, Data: x.values[:largeValue]})
		}
		x.wantOpen(false)
	})
}

func TestRelayDoesNotPause(t *testing.T) {
	runPauseTest(t, true, func(t *testing.T, x *pauseTest) {
		if x.welcome.Pauses {
			t.Error("a relay has announced that it pauses")
		}
	})
}

func TestCancellationsEndPause(t *testing.T) {
	runPauseTest(t, false, func(t *testing.T, x *pauseTest) {
		x.burst(readsToClose, "/value")
		x.read(protocol.KindRead, "/canceled")
		x.read(protocol.KindFollow, "/ordered") // later requests can be ordered after it
		ordered := x.last
		x.write("/last", 0)
		for n := uint64(3); n <= ordered; n++ { // the first response is already being sent
			x.cancel(n)
		}

		x.resume()
		x.wantStarted("/ordered", "/last")
		for n := uint64(3); n < ordered; n++ {
			if _, err := x.response(n); err == nil {
				t.Fatalf("response %d has no error, want it replaced by one", n)
			}
		}
	})
}

func TestPausedConnectionIsClosedOnlyWithoutProgress(t *testing.T) {
	runPauseTest(t, false, func(_ *testing.T, x *pauseTest) {
		x.burst(readsToClose, "/value")
		x.write("/discarded", 0)
		for range 10 {
			time.Sleep(15 * time.Second)
			x.link.SendReceipt(0)
		}
		x.wantOpen(true)

		for range 21 {
			time.Sleep(time.Second)
			x.send(protocol.KindPing)
		}
		x.wantOpen(false)
		x.wantStarted()
	})
}

func TestFullBacklogOverridesPauseButNotTheHardLimit(t *testing.T) {
	runPauseTest(t, false, func(_ *testing.T, x *pauseTest) {
		const size, fit = 10_000, 3
		x.ac.backlog.limit = (fit + 1) * size
		x.bypass = ignoreWindow(x.t, x.link)
		x.burst(readsToPause, "/value")
		for i := range fit + 2 {
			x.write("/"+strconv.Itoa(i), size)
		}
		x.wantStarted("/0") // the worker holds /1
		x.wantAnswered(true, x.send(protocol.KindPing))

		for range readsToClose + x.ac.backlog.limit/frameOverhead {
			x.read(protocol.KindFollow, "/value")
		}
		x.wantOpen(false)
	})
}

func TestLastFramesOfPausedConnectionAreHandled(t *testing.T) {
	runPauseTest(t, false, func(_ *testing.T, x *pauseTest) {
		x.burst(readsToPause, "/value")
		x.write("/last", 0)
		x.link.Fail(net.ErrClosed)
		synctest.Wait()
		x.wantStarted("/last")
	})
}
