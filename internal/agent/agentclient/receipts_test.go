package agentclient

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const (
	largeValue = 1_000_000
	// readsToDelay large responses exceed what the inbox accepts, with the largest window.
	readsToDelay = 48
	// readsToPause large responses also fill the member's link.
	readsToPause = readsToDelay + 72
)

// burstTest is a client that reads many large values while its inbox is blocked.
type burstTest struct {
	*testCluster
	c *Client
}

func runBurstTest(t *testing.T, values int, test func(*testing.T, *burstTest)) {
	faketime.Test(t, func(t *testing.T) {
		x := &burstTest{testCluster: newTestCluster(t, 1, memtier.Options{})}
		data := make([]byte, largeValue+values)
		for i := range values {
			op := create(fmt.Sprint("/", i), tiers.Persistent)
			op.Data = data[i:][:largeValue]
			x.apply(op)
		}
		x.c = x.client()
		test(t, x)
		if n := x.c.Stats().Reconnects; n != 0 {
			t.Errorf("the client reconnected %d times, want 0", n)
		}
	})
}

// read starts n reads, and returns once the client and the member are idle.
func (x *burstTest) read(n int) (reads []*tiers.Pending) {
	for i := range n {
		q := tiers.Query{Path: fmt.Sprint("/", i), Want: tiers.WantData}
		reads = append(reads, x.c.Follow(context.Background(), q, nil))
	}
	time.Sleep(time.Second)
	return reads
}

// blockInbox blocks the inbox until the returned function is called. The callback then calls f.
func (x *burstTest) blockInbox(f func()) (release func()) {
	released := make(chan struct{})
	x.c.inbox.put(func() {
		<-released
		f()
	})
	release = sync.OnceFunc(func() { close(released) })
	x.t.Cleanup(release)
	return release
}

func (x *burstTest) wait(timeout time.Duration, all ...*tiers.Pending) {
	x.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for i, p := range all {
		if _, err := p.Wait(ctx); err != nil {
			x.t.Fatalf("request %d = %v", i, err)
		}
	}
}

func (x *burstTest) wantDelaying() {
	x.t.Helper()
	if !x.c.inbox.receipts.delaying.Load() {
		x.t.Fatal("no receipt is delayed")
	}
}

func (x *burstTest) open(timeout time.Duration) tiers.Lease {
	x.t.Helper()
	l, err := x.c.Sessions().Open(context.Background(), timeout, func(error) {})
	if err != nil {
		x.t.Fatal(err)
	}
	return l
}

func TestSlowCallbacksLimitInboxAndKeepConnection(t *testing.T) {
	runBurstTest(t, readsToDelay, func(t *testing.T, x *burstTest) {
		release := x.blockInbox(func() {})
		for range 30 { // no receipt is due for longer than the member's timeout
			x.c.inbox.put(func() { time.Sleep(time.Second) })
		}
		reads := x.read(readsToDelay)
		x.wantDelaying()
		if n := x.c.inbox.receipts.arrived.Load(); n > (readsToDelay-1)*largeValue {
			t.Errorf("the blocked inbox has accepted %d bytes, want less than all responses", n)
		}
		release()
		x.wait(time.Minute, reads...)
	})
}

func TestInboxCanWaitForMemberWhileReceiptIsDelayed(t *testing.T) {
	for name, wait := range map[string]func(*burstTest, eventChan) error{
		"AddWatch": func(x *burstTest, w eventChan) error {
			return x.c.AddWatch("/watched", tiers.ScopePersistent, w)
		},
		"AddWatch on another goroutine": func(x *burstTest, w eventChan) error {
			done := make(chan error)
			go func() { done <- x.c.AddWatch("/watched", tiers.ScopePersistent, w) }()
			return <-done
		},
		"restoring a watch": func(x *burstTest, w eventChan) error {
			x.c.ResumeWatch(Resumption{
				Watcher: w, Path: "/watched", Scope: tiers.ScopeData, Since: x.Tier.Zxid(),
				State: watch.State{Missing: true},
			})
			ws := &x.c.watches
			all := ws.selectDeferred(func(*subscription, *baseline) bool { return true })
			if left := ws.restore(x.c.ctx, all, nil); len(all) != 1 || len(left) != 0 {
				return fmt.Errorf("%d of %d watches are still deferred, want 0 of 1", len(left), len(all))
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			runBurstTest(t, readsToDelay, func(t *testing.T, x *burstTest) {
				events, result := make(eventChan, 1), new(tiers.Pending)
				release := x.blockInbox(func() { result.Complete(tiers.Receipt{}, wait(x, events)) })
				reads := x.read(readsToDelay)
				x.wantDelaying()
				release()
				x.wait(time.Second, append(reads, result)...)

				x.apply(create("/watched", tiers.Persistent))
				time.Sleep(time.Second)
				if len(events) != 1 {
					t.Errorf("got %d events, want 1", len(events))
				}
				if n := x.c.inbox.receipts.suspended; n != 0 {
					t.Errorf("%d waits still suspend the delay, want 0", n)
				}
			})
		})
	}
}

func TestSessionKeepsLeaseAndOrderAcrossPause(t *testing.T) {
	runBurstTest(t, readsToPause, func(t *testing.T, x *burstTest) {
		const timeout = 4 * time.Second
		l, ctx := x.open(timeout), context.Background()
		submit := func(op tiers.Op) *tiers.Pending {
			return x.c.Submit(ctx, tiers.Txn{Session: l.ID, Ops: []tiers.Op{op}})
		}
		x.wait(time.Second, submit(create("/lock", tiers.Ephemeral)))
		release := x.blockInbox(func() {})
		all := x.read(readsToPause)

		var reads []*tiers.Pending
		zxid := x.Tier.Zxid()
		for i := range 3 {
			data := []byte{byte(i)}
			write := submit(tiers.Op{
				Kind: tiers.OpSetData, Path: "/lock", Data: data, Version: int32(i),
			})
			q := tiers.Query{Path: "/lock", Want: tiers.WantData, Session: l.ID}
			reads = append(reads, x.c.Follow(ctx, q, write))
			all = append(all, write, reads[i])
		}
		for range 10 {
			x.c.Touch(l.ID)
			time.Sleep(timeout / 4)
		}
		if left := time.Until(x.c.Sessions().SafeUntil(l.ID)); left < timeout/2 {
			t.Errorf("the lease has %v left during the pause, want it renewed", left)
		}
		all = append(all, x.c.Sessions().Close(ctx, l))
		time.Sleep(time.Second)
		if got := x.Tier.Zxid(); got != zxid {
			t.Errorf("the zxid has risen from %v to %v during the pause", zxid, got)
		}

		release()
		x.wait(time.Second, all...)
		for i, p := range reads {
			if r, _, _ := p.Result(); r.View.Stat.Version != int32(i+1) {
				t.Errorf("read %d returned version %d, want %d", i, r.View.Stat.Version, i+1)
			}
		}
		if _, err := x.Tier.Read(ctx, tiers.Query{Path: "/lock"}); !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("Read after Close = %v, want ErrNoNode", err)
		}
	})
}

func TestCancellationsPassWindowThatPauseHasClosed(t *testing.T) {
	runBurstTest(t, readsToPause, func(t *testing.T, x *burstTest) {
		release := x.blockInbox(func() {})
		ctx, cancel := context.WithCancel(t.Context())
		var readers sync.WaitGroup
		for i := range readsToPause {
			q := tiers.Query{Path: fmt.Sprint("/", i), Want: tiers.WantData}
			readers.Go(func() { x.c.Read(ctx, q) })
		}
		time.Sleep(time.Second)
		op := create("/upload", tiers.Persistent)
		op.Data = make([]byte, largeValue)
		write := x.c.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{op}})
		time.Sleep(time.Second)
		cancel()
		readers.Wait()
		time.Sleep(time.Second)

		release()
		x.wait(time.Second, write)
		if n := x.c.inbox.receipts.arrived.Load(); n > readsToDelay*largeValue {
			t.Errorf("%d bytes have arrived, want only those before the cancellations", n)
		}
	})
}

// A server that does not pause would close the connection sooner if its receipts were delayed.
func TestReceiptsAreDelayedOnlyIfMemberPauses(t *testing.T) {
	for _, pauses := range []bool{false, true} {
		faketime.Test(t, func(t *testing.T) {
			var member atomic.Pointer[protocol.Link]
			c := Open(Config{
				Members: []string{"member:7400"},
				Dial: func(context.Context, string) (net.Conn, error) {
					here, there := net.Pipe()
					member.Store(protocol.NewLink(there, protocol.ServerBuffer))
					go greet(t, member.Load(), &protocol.Welcome{Member: "m1", Splits: true, Pauses: pauses})
					return here, nil
				},
			})
			defer c.Close()
			synctest.Wait()

			c.inbox.receipts.recordArrival(maxUndelivered + 1)
			written := make(chan struct{})
			member.Load().Send(protocol.Message{
				Kind: protocol.KindResponse, Encoded: make([]byte, largeValue), Written: written,
			})
			synctest.Wait()
			select {
			case <-written:
				if pauses {
					t.Error("the client has confirmed data beyond its limit")
				}
			default:
				if !pauses {
					t.Error("the client has delayed the receipts of a member that cannot pause")
				}
			}
		})
	}
}

// greet responds to the Hello on l, and then discards the requests until l closes.
func greet(t *testing.T, l *protocol.Link, w *protocol.Welcome) {
	var h protocol.Hello
	f, err := l.Read()
	if err := errors.Join(err, wire.Unmarshal(f.Body, &h)); err != nil || !h.DelaysReceipts {
		t.Errorf("Hello = %+v, %v; want DelaysReceipts", h, err)
	}
	l.Send(protocol.Message{Kind: protocol.KindResponse, Body: func() []any { return []any{w} }})
	for err == nil {
		_, err = l.Read()
	}
	l.Fail(err)
}
