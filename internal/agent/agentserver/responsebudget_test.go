package agentserver

import (
	"context"
	"errors"
	"io"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/tiers"
)

const largeSubtree = 1 << 20

// budgetFixture is a server and its tier, in which every subtree but /small is large.
type budgetFixture struct {
	tiers.Tier
	t      *testing.T
	server *Server

	mu      sync.Mutex
	data    []byte
	results []weak.Pointer[tiers.PartResult]
	charged int // the reads to which rate limits apply
}

// testBudget runs test with a server at which the given number of large responses fit.
func testBudget(t *testing.T, responses int64, test func(*testing.T, *budgetFixture)) {
	faketime.Test(t, func(t *testing.T) {
		f := &budgetFixture{t: t, data: make([]byte, largeSubtree)}
		f.server = &Server{ctx: t.Context(), turns: turns.NewNode(), cfg: Config{Tier: f}}
		f.server.responses.limit = (responses-1)*largeSubtree + largeSubtree*3/4
		t.Cleanup(func() {
			if b := &f.server.responses; b.total != 0 || b.contended() {
				t.Errorf("%d bytes and %d reads remain without connections, want none", b.total, len(b.waiting))
			}
		})
		test(t, f)
	})
}

func (f *budgetFixture) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	turn, err := turns.ForRead(ctx, &q)
	defer turn.End()
	if err != nil || q.Path == "/small" {
		return tiers.View{}, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	parts := []tiers.PartResult{{View: tiers.View{Data: f.data}}}
	f.results = append(f.results, weak.Make(&parts[0]))
	if q.Waits {
		f.charged++
	}
	return tiers.View{Parts: parts}, nil
}

func (f *budgetFixture) setSize(size int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.data = make([]byte, size)
}

// reader connects an agent that requests a large subtree, and is paused until expect is called.
func (f *budgetFixture) reader() *manualAgent {
	a := connectAgent(f.t, f.server)
	a.request(1, "/large")
	return a
}

func (f *budgetFixture) expectWaiting(want int) {
	f.t.Helper()
	synctest.Wait()
	b := &f.server.responses
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.waiting) != want {
		f.t.Fatalf("%d reads are waiting, want %d", len(b.waiting), want)
	}
}

// expectExecuted checks how often a large subtree has been read from the tier.
func (f *budgetFixture) expectExecuted(want int) {
	f.t.Helper()
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.results) != want {
		f.t.Fatalf("%d large reads were executed, want %d", len(f.results), want)
	}
}

// keepAlive sends a frame that has no response every second, for the given time.
func (r *manualAgent) keepAlive(d time.Duration) {
	for range d / time.Second {
		time.Sleep(time.Second)
		r.link.Send(protocol.Message{Kind: protocol.KindCancel})
	}
}

func TestPausedReadersDelayOnlyLargeReadsAndOnlyBriefly(t *testing.T) {
	const paused, fit = 100, 2
	testBudget(t, fit, func(t *testing.T, f *budgetFixture) {
		for range paused / 2 {
			f.reader()
		}
		healthy, begun := f.reader(), time.Now()
		for range paused / 2 {
			f.reader()
		}
		f.expectWaiting(paused + 1 - fit)
		runtime.GC()
		for i, result := range f.results {
			if result.Value() != nil {
				t.Fatalf("result %d is retained, want it discarded or encoded", i)
			}
		}

		healthy.request(1, "/small")
		healthy.expect(1, false)
		if took := time.Since(begun); took != 0 {
			t.Errorf("the small read took %v, want no wait", took)
		}
		healthy.keepAlive(stallTimeout)
		healthy.expect(1, false)
		if took := time.Since(begun); took > stallTimeout+time.Second {
			t.Errorf("the large read took %v, want about %v", took, stallTimeout)
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.charged != paused+1 {
			t.Errorf("rate limits applied to %d reads, want %d", f.charged, paused+1)
		}
	})
}

func TestReaderIsClosedOnlyIfSilentWhileAReadWaits(t *testing.T) {
	const long = stallTimeout + 2*time.Second
	for name, c := range map[string]struct {
		pause                      time.Duration
		heartbeats, cancel, closed bool
	}{
		"long pause":        {pause: long, closed: true},
		"short pause":       {pause: stallTimeout - time.Millisecond},
		"no waiting read":   {pause: long, cancel: true},
		"heartbeats arrive": {pause: long, heartbeats: true},
	} {
		t.Run(name, func(t *testing.T) {
			testBudget(t, 1, func(t *testing.T, f *budgetFixture) {
				first := connectAgent(t, f.server)
				first.request(1, "/large")
				second := f.reader()
				if c.cancel {
					second.link.Send(protocol.Message{Kind: protocol.KindCancel, Number: second.last})
				}
				if c.heartbeats {
					first.keepAlive(c.pause)
				} else {
					time.Sleep(c.pause)
				}

				if err := first.ac.link.Err(); errors.Is(err, errSubtreeStalled) != c.closed {
					t.Fatalf("the connection's error is %v, want a stall: %v", err, c.closed)
				}
				if !c.closed {
					first.expect(1, false)
				}
				f.expectWaiting(0)
			})
		})
	}
}

// slowingConn reads its first bytes immediately, and then 10 kB/s.
type slowingConn struct {
	net.Conn
	fast atomic.Int64
}

func (c *slowingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 1000)])
	if c.fast.Add(-int64(n)) < 0 {
		time.Sleep(time.Duration(n) * time.Second / 10_000)
	}
	return n, err
}

// bufferedConn accepts writes without waiting for the peer, as a kernel or a relay does.
type bufferedConn struct {
	net.Conn
	writes chan []byte
}

func (c bufferedConn) SetWriteDeadline(time.Time) error { return nil }

func (c bufferedConn) Write(b []byte) (int, error) {
	select {
	case c.writes <- slices.Clone(b):
		return len(b), nil
	default:
		return 0, io.ErrShortWrite
	}
}

func TestSlowReaderKeepsItsConnectionWhileAReadWaits(t *testing.T) {
	for name, fast := range map[string]int64{"always slow": 0, "suddenly slow": largeSubtree / 2} {
		t.Run(name, func(t *testing.T) {
			testBudget(t, 1, func(t *testing.T, f *budgetFixture) {
				f.setSize(3 * largeSubtree)
				here, there := net.Pipe()
				in, out := &slowingConn{Conn: here}, bufferedConn{there, make(chan []byte, 1024)}
				in.fast.Store(fast)
				t.Cleanup(func() { close(out.writes) })
				go func() {
					for b := range out.writes {
						there.Write(b)
					}
				}()
				slow := connectAgentOver(t, f.server, in, out)
				slow.request(1, "/large")
				other := f.reader()
				f.expectWaiting(1)

				var reading sync.WaitGroup
				defer reading.Wait()
				reading.Go(func() { other.expect(1, false) })
				slow.expect(1, false)
			})
		})
	}
}

func TestReservationsFollowASubtreeThatChangesDuringTheWait(t *testing.T) {
	for name, c := range map[string]struct{ size, waiting int }{
		"becomes small":  {1, 0},
		"grows slightly": {largeSubtree + 1000, 1},
		"grows tenfold":  {10 * largeSubtree, 1},
	} {
		t.Run(name, func(t *testing.T) {
			testBudget(t, 1, func(t *testing.T, f *budgetFixture) {
				first := f.reader()
				f.reader()
				f.reader()
				f.setSize(c.size)
				first.expect(1, false)
				f.expectWaiting(c.waiting)
				if got, want := f.server.responses.total, int64(c.size*c.waiting); got < want {
					t.Errorf("the total is %d bytes, want at least %d", got, want)
				}
			})
		})
	}
}

func TestReadWaitsAgainIfItsSubtreeHasOutgrownTheReservation(t *testing.T) {
	const fit = 4
	testBudget(t, fit, func(t *testing.T, f *budgetFixture) {
		all, _ := f.server.responses.reserve(fit * largeSubtree)
		for range fit {
			f.reader()
		}
		f.setSize(fit * largeSubtree)
		f.server.responses.release(all)
		f.expectWaiting(fit - 1)
	})
}

func TestResizeFreesCapacityOnlyUntilTheRelease(t *testing.T) {
	b := responseBudget{limit: 10}
	first, _ := b.reserve(10)
	b.reserve(1)
	b.resize(first, 5)
	if b.contended() {
		t.Error("a read waits below the limit")
	}
	b.release(first)
	b.resize(first, 7) // the link's writer can outlast the connection
	if b.total != 1 {
		t.Errorf("total = %d, want 1", b.total)
	}
}

func TestOneConnectionDoesNotDiscardAllOfItsReads(t *testing.T) {
	testBudget(t, 1, func(t *testing.T, f *budgetFixture) {
		first, greedy := f.reader(), f.reader()
		greedy.request(9, "/large")
		greedy.request(1, "/small")
		greedy.expect(1, false)
		f.expectWaiting(1)
		f.expectExecuted(1 + 10)

		greedy.request(10, "/large")
		f.expectExecuted(1 + maxWaitingSubtrees)
		first.expect(1, false)
		greedy.expect(20, false)
	})
}

func TestConnectionHasOneReservationAtATime(t *testing.T) {
	const fit, reads = 3, 6
	for name, waitFirst := range map[string]bool{"free budget": false, "exhausted budget": true} {
		t.Run(name, func(t *testing.T) {
			testBudget(t, fit, func(t *testing.T, f *budgetFixture) {
				all, _ := f.server.responses.reserve(fit * largeSubtree)
				if !waitFirst {
					f.server.responses.release(all)
				}
				slow := f.reader()
				slow.request(reads-1, "/large")
				if !waitFirst {
					f.expectExecuted(1) // the others would only discard their results
				}
				f.server.responses.release(all)

				for range reads {
					synctest.Wait()
					if total := f.server.responses.total; total >= 2*largeSubtree {
						t.Fatalf("one connection has reserved %d bytes, want one response", total)
					}
					f.reader().expect(1, false)
					slow.expect(1, false)
				}
				if !waitFirst {
					f.expectExecuted(2 * reads) // no result was discarded
				}
			})
		})
	}
}

func TestCanceledReadStopsWaitingForItsConnectionsReservation(t *testing.T) {
	testBudget(t, 1, func(t *testing.T, f *budgetFixture) {
		first, second := f.reader(), f.reader()
		second.request(1, "/large")
		for _, n := range []uint64{2, 1} { // 2 waits for the connection, and 1 for the budget
			second.link.Send(protocol.Message{Kind: protocol.KindCancel, Number: n})
			if got, err := second.link.Read(); err != nil || got.Number != n {
				t.Fatalf("Read = response %d, %v; want response %d", got.Number, err, n)
			}
		}
		first.expect(1, false)
		second.request(1, "/large")
		second.expect(1, false)
	})
}

func TestNewReadsDoNotStarveTheOldest(t *testing.T) {
	b := responseBudget{limit: 1}
	current, _ := b.reserve(1)
	oldest, _ := b.reserve(1)
	oldest.silent.Store(true)
	for range oldestEvery {
		newest, _ := b.reserve(1)
		b.release(current)
		current = newest
	}
	select {
	case <-oldest.granted:
	default:
		t.Errorf("the oldest read still waits after %d grants", oldestEvery)
	}
}

func TestViewFootprintCountsZnodesPathsAndValues(t *testing.T) {
	for name, v := range map[string]tiers.View{
		"empty znodes": {Parts: make([]tiers.PartResult, 2000)},
		"long path":    {Children: []string{string(make([]byte, largeSubtree))}},
		"long value":   {Parts: []tiers.PartResult{{View: tiers.View{Data: make([]byte, largeSubtree)}}}},
	} {
		if got := viewFootprint(&v); got <= maxSmallSubtree {
			t.Errorf("%s: viewFootprint = %d, want more than %d", name, got, maxSmallSubtree)
		}
	}
}
