package agentclient

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const (
	// valuesPerWindow large values close a window, and manyValues are several windows.
	valuesPerWindow = sessionWindow/largeValue + 1
	manyValues      = 4 * valuesPerWindow
	longTimeout     = time.Minute
)

// pausedClient is a session whose client accepts no reply until resume is called.
type pausedClient struct {
	tiers.Lease
	c *Client

	mu       sync.Mutex // guards the remaining fields
	resumed  bool
	receipts []func()
	lost     error
}

func (p *pausedClient) CountWatches() int { return 0 }

func (p *pausedClient) Window() int { return sessionWindow }

func (p *pausedClient) AfterReplies(f func(), _ func(*tiers.Pending) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.resumed {
		f()
	} else {
		p.receipts = append(p.receipts, f)
	}
}

func (p *pausedClient) resume() {
	p.mu.Lock()
	p.resumed = true
	for _, f := range p.receipts {
		f()
	}
	p.mu.Unlock()
	time.Sleep(time.Second)
}

func (p *pausedClient) loss() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lost
}

func openPaused(t *testing.T, c *Client) *pausedClient {
	t.Helper()
	p := &pausedClient{c: c}
	ctx := sessioninfo.WithRecord(t.Context(), sessioninfo.NewRecord(sessioninfo.Description{}, p))
	var err error
	p.Lease, err = c.Sessions().Open(ctx, longTimeout, func(cause error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.lost = cause
	})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// read pipelines n reads of path, and returns once the client and the member are idle.
func (p *pausedClient) read(n int, path string, watch *tiers.WatchSpec) (reads []*tiers.Pending) {
	var after *tiers.Pending
	for range n {
		q := tiers.Query{Path: path, Want: tiers.WantData, Session: p.ID, Watch: watch}
		after = p.c.Follow(context.Background(), q, after)
		reads = append(reads, after)
	}
	time.Sleep(time.Second)
	return reads
}

func (p *pausedClient) write(op tiers.Op) *tiers.Pending {
	defer time.Sleep(time.Second)
	return p.c.Submit(context.Background(), tiers.Txn{Session: p.ID, Ops: []tiers.Op{op}})
}

// wantResults checks that exactly n of the requests have completed with the given error.
func wantResults(t *testing.T, n int, want error, requests ...*tiers.Pending) {
	t.Helper()
	got := 0
	for _, p := range requests {
		if _, err, done := p.Result(); done && errors.Is(err, want) {
			got++
		}
	}
	if got != n {
		t.Errorf("%d of %d requests have the result %v, want %d", got, len(requests), want, n)
	}
}

// runWindowTest runs test on two members that have a large value at /large.
func runWindowTest(t *testing.T, o memtier.Options, test func(*testing.T, *testCluster, *Client)) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 2, o)
		op := create("/large", tiers.Persistent)
		op.Data = make([]byte, largeValue)
		h.apply(op)
		test(t, h, h.clientOf(h.addrs[:1]))
	})
}

func (h *testCluster) exists(path string) bool {
	_, err := h.Tier.Read(h.t.Context(), tiers.Query{Path: path})
	return err == nil
}

func TestWindowDelaysOnlyResponsesOfItsSession(t *testing.T) {
	runWindowTest(t, memtier.Options{}, func(t *testing.T, h *testCluster, c *Client) {
		slow, other, events := openPaused(t, c), openPaused(t, c), new(eventCounter)
		reads := slow.read(manyValues, "/large", nil)
		watching := slow.read(1, "/large", &tiers.WatchSpec{Watcher: events, Scope: tiers.ScopeData})
		write := slow.write(tiers.Op{Kind: tiers.OpDelete, Path: "/large", Version: tiers.AnyVersion})
		wantResults(t, valuesPerWindow, nil, slices.Concat(reads, watching, []*tiers.Pending{write})...)
		if h.exists("/large") {
			t.Error("the delete waits for the window")
		}
		if n := events.Load(); n != 1 {
			t.Errorf("got %d events while the responses are held, want 1", n)
		}
		wantResults(t, 1, nil, other.read(1, "/", nil)...)

		time.Sleep(longTimeout / 2) // longer than the member waits for the link's own receipts
		slow.resume()
		wantResults(t, 1, nil, write)
		for i, p := range append(reads, watching...) {
			if r, err, _ := p.Result(); len(r.View.Data) != largeValue {
				t.Errorf("read %d = %d bytes, %v; want the deleted value", i, len(r.View.Data), err)
			}
		}
		if n := c.Stats().Reconnects; n != 0 {
			t.Errorf("the client reconnected %d times, want 0", n)
		}
	})
}

// The earlier responses are too small for a receipt, so they are still unconfirmed.
func TestPipelineThatFitsWindowNeedsNoReceipt(t *testing.T) {
	runWindowTest(t, memtier.Options{}, func(t *testing.T, h *testCluster, c *Client) {
		const size, earlier = 32 << 10, 7
		op := create("/value", tiers.Persistent)
		op.Data = make([]byte, size-protocol.ResponseSize(new(tiers.Receipt)))
		h.apply(op)
		p := openPaused(t, c)
		p.read(earlier, "/value", nil)
		wantResults(t, sessionWindow/size, nil, p.read(sessionWindow/size, "/value", nil)...)
	})
}

func TestGoSessionHasNoWindow(t *testing.T) {
	runWindowTest(t, memtier.Options{}, func(t *testing.T, _ *testCluster, c *Client) {
		ctx := sessioninfo.WithRecord(t.Context(), sessioninfo.NewRecord(sessioninfo.Description{}, nil))
		l, err := c.Sessions().Open(ctx, longTimeout, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		reads := (&pausedClient{Lease: l, c: c}).read(manyValues, "/large", nil)
		c.Sessions().Detach(l)
		wantResults(t, manyValues, nil, reads...)
	})
}

func TestDisconnectCompletesHeldReadsWithoutDataAndWritesWithResults(t *testing.T) {
	for name, closes := range map[string]bool{"detach": false, "close": true} {
		t.Run(name, func(t *testing.T) {
			runWindowTest(t, memtier.Options{}, func(t *testing.T, h *testCluster, c *Client) {
				p := openPaused(t, c)
				watch := &tiers.WatchSpec{Watcher: new(eventCounter), Scope: tiers.ScopeData}
				reads := append(p.read(manyValues, "/large", nil), p.read(1, "/large", watch)...)
				write := p.write(create("/ephemeral", tiers.Ephemeral))
				if closes {
					c.Sessions().Close(t.Context(), p.Lease)
				} else {
					c.Sessions().Detach(p.Lease)
				}
				time.Sleep(time.Second)

				wantResults(t, len(reads)-valuesPerWindow, tiers.ErrSessionMoved, reads...)
				wantResults(t, 1, nil, write)
				if got := h.exists("/ephemeral"); got == closes {
					t.Errorf("the ephemeral znode exists: %t, want %t", got, !closes)
				}
				h.servers[0].EachAgent(func(_ tiers.Tier, _, watches int) {
					if watches != 0 {
						t.Errorf("the member has %d watches, want 0", watches)
					}
				})
			})
		})
	}
}

// The responses also exceed the member's quota of requests in flight.
func TestClientWithMostHeldResponsesIsDisconnected(t *testing.T) {
	runWindowTest(t, memtier.Options{}, func(t *testing.T, _ *testCluster, c *Client) {
		const limit, few = 1 << 16, 100
		most, other := openPaused(t, c), openPaused(t, c)
		most.read(valuesPerWindow, "/large", nil)
		other.read(valuesPerWindow, "/large", nil)
		dropped, kept := most.read(limit-few, "/", nil), other.read(few, "/", nil)
		if lost := most.loss(); lost != nil {
			t.Fatalf("at the limit, the client is disconnected: %v", lost)
		}

		kept = append(kept, other.read(1, "/", nil)...)
		if lost := most.loss(); lost == nil {
			t.Error("above the limit, the client with the most responses is still connected")
		}
		wantResults(t, len(dropped), tiers.ErrSessionMoved, dropped...)
		other.resume()
		wantResults(t, len(kept), nil, kept...)
		_, err := c.Sessions().Attach(t.Context(), most.ID, most.Password[:], longTimeout, func(error) {})
		if err != nil {
			t.Errorf("resume the session: %v", err)
		}
		wantResults(t, manyValues, nil, most.read(manyValues, "/large", nil)...)
		if n := c.Stats().Reconnects; n != 0 {
			t.Errorf("the client reconnected %d times, want 0", n)
		}
	})
}

func TestHeldResponsesDoNotBecomeStale(t *testing.T) {
	bounded := memtier.Full
	bounded.Linearizable, bounded.MaxStaleness = false, time.Second
	runWindowTest(t, memtier.Options{Contract: bounded}, func(t *testing.T, _ *testCluster, c *Client) {
		p := openPaused(t, c)
		reads := p.read(manyValues, "/large", nil)
		time.Sleep(10 * bounded.MaxStaleness)
		p.resume()
		wantResults(t, manyValues, nil, reads...)
	})
}

func TestFailoverRepeatsHeldReadsWithinNewWindow(t *testing.T) {
	runWindowTest(t, memtier.Options{}, func(t *testing.T, h *testCluster, c *Client) {
		p := openPaused(t, c)
		reads := p.read(manyValues, "/large", nil)
		h.kill(0)
		time.Sleep(5 * time.Second)
		wantResults(t, 2*valuesPerWindow, nil, reads...)
		p.resume()
		wantResults(t, manyValues, nil, reads...)
	})
}

func TestFailoverFailsHeldReadsBeforeAppliedWrite(t *testing.T) {
	runWindowTest(t, memtier.Options{}, func(t *testing.T, h *testCluster, c *Client) {
		p := openPaused(t, c)
		reads := p.read(manyValues, "/large", nil)
		write := p.write(create("/a", tiers.Persistent))
		h.kill(0)
		time.Sleep(5 * time.Second)
		wantResults(t, manyValues-valuesPerWindow, tiers.ErrUnavailable, reads...)
		wantResults(t, 1, nil, write)
	})
}

func TestHasArrivedSeesThroughRelayedPending(t *testing.T) {
	runWindowTest(t, memtier.Options{}, func(t *testing.T, _ *testCluster, c *Client) {
		p := openPaused(t, c)
		read := tiers.Relay(p.read(manyValues, "/large", nil)[manyValues-1])
		write := tiers.Relay(p.write(create("/a", tiers.Persistent)))
		for _, want := range []bool{false, true} {
			if r, w := hasArrived(read), hasArrived(write); r != want || w != want {
				t.Errorf("hasArrived = %t for the read and %t for the write, want %t", r, w, want)
			}
			p.resume()
		}
		if hasArrived(new(tiers.Pending)) {
			t.Error("hasArrived = true for a request of another tier")
		}
	})
}
