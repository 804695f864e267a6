package agentserver

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// The Hello records of two releases, as the arrays that they are encoded as.
var (
	helloOf090  = []any{"", false, true, "10.0.1.1:1", false}
	helloOf0100 = []any{"", false, true, "10.0.1.1:1", false, true}
)

// helloTest is a server, and its log.
type helloTest struct {
	t       *testing.T
	server  *Server
	network *simnet.Net
	log     bytes.Buffer
}

const helloTestAddr = "10.0.0.1:7400"

func newHelloTest(t *testing.T, relay bool) *helloTest {
	tree := memtier.New(memtier.Options{})
	t.Cleanup(tree.Close)
	x := &helloTest{t: t, network: simnet.New(1)}
	l, err := x.network.Host("10.0.0.1").Listen(helloTestAddr)
	if err != nil {
		t.Fatal(err)
	}
	x.server = Serve(l, Config{
		Tier: tree, FeedsOnly: relay, Logger: slog.New(slog.NewTextHandler(&x.log, nil)),
		Who:   func(net.Conn) (Agent, error) { return Agent{Trusted: true}, nil },
		Ready: func() error { return nil }, Routes: func() []string { return nil },
	})
	t.Cleanup(func() { x.server.Close() })
	return x
}

// greet sends hello on a new connection, and returns that connection and the response.
func (x *helloTest) greet(hello []any) (*protocol.Link, *protocol.Welcome) {
	x.t.Helper()
	conn, err := x.network.Host("10.0.1.1").Dial(x.t.Context(), helloTestAddr)
	if err != nil {
		x.t.Fatal(err)
	}
	x.t.Cleanup(func() { conn.Close() })
	l, w := protocol.NewLink(conn, protocol.ClientBuffer), new(protocol.Welcome)
	l.ReturnConfirms = true
	request := &protocol.Message{Kind: protocol.KindHello, Body: func() []any { return []any{hello} }}
	if err := writeUnpaced(l, request); err != nil {
		x.t.Fatal(err)
	}
	f, err := l.Read()
	if err := errors.Join(err, wire.Unmarshal(f.Body, w)); err != nil {
		x.t.Fatal(err)
	}
	synctest.Wait()
	return l, w
}

func TestAgentOfRelease090IsRefused(t *testing.T) {
	for name, relay := range map[string]bool{"member": false, "relay": true} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				x := newHelloTest(t, relay)
				l, w := x.greet(helloOf090)
				err := w.Err.Decode()
				if !errors.Is(err, tiers.ErrUnavailable) || !strings.Contains(err.Error(), "0.9.0 or earlier: upgrade") {
					t.Errorf("Welcome.Err = %v, want ErrUnavailable with the remedy", err)
				}
				if f, err := l.Read(); !errors.Is(err, io.EOF) {
					t.Errorf("Read after the refusal = frame of kind %d, %v; want EOF", f.Kind, err)
				}

				_, w = x.greet(helloOf0100)
				if err := w.Err.Decode(); err != nil || x.server.Agents() != 1 {
					t.Errorf("Welcome.Err for release 0.10.0 = %v with %d agents, want nil and 1",
						err, x.server.Agents())
				}
			})
		})
	}
}

func TestRefusalsOfOldAgentsAreLoggedOncePerMinute(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		x := newHelloTest(t, false)
		for range 90 {
			x.greet(helloOf090)
			time.Sleep(time.Second)
		}
		log := x.log.String()
		for _, text := range []string{"\n", "level=WARN", "from=10.0.1.1:"} {
			if n := strings.Count(log, text); n != 2 {
				t.Errorf("the log of 90 s has %q %d times, want 2:\n%s", text, n, log)
			}
		}
	})
}

// Agents of release 0.12.0 refuse a server without Renews, and send no batches without Splits. For
// the other fields, see protocol.Welcome.
func TestWelcomeHasFieldsThatEarlierAgentsRead(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		_, w := newHelloTest(t, false).greet(helloOf0100)
		if !w.Paced || !w.WriteIDs || !w.ExtendedOps || !w.Renews || !w.Splits {
			t.Errorf("Welcome = %+v, want Paced, WriteIDs, ExtendedOps, Renews and Splits", w)
		}
	})
}
