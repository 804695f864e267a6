package agentserver

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/tiers"
)

// openWindow opens a session with a window of the given size.
func (x *pauseTest) openWindow(size int) attachment {
	n := x.send(protocol.KindOpen, &protocol.Attach{Timeout: int64(time.Minute), Window: size})
	x.ac.mu.Lock()
	defer x.ac.mu.Unlock()
	return x.ac.leases[n]
}

// follow sends n ordered reads in a session, and returns the number of the last one.
func (x *pauseTest) follow(a attachment, n int, path string) uint64 {
	for range n {
		x.send(protocol.KindFollow, new(protocol.EncodeQuery(&tiers.Query{Path: path, Session: a.ID})))
	}
	return x.last
}

func (x *pauseTest) wantHeld(want int) {
	x.t.Helper()
	x.ac.mu.Lock()
	defer x.ac.mu.Unlock()
	if x.ac.heldResponses != want {
		x.t.Errorf("%d responses are held, want %d", x.ac.heldResponses, want)
	}
}

func (x *pauseTest) wantEnded(a attachment, want bool) {
	x.t.Helper()
	x.ac.mu.Lock()
	defer x.ac.mu.Unlock()
	if a.window.ended != want {
		x.t.Errorf("the window of session %v has ended: %t, want %t", a.ID, a.window.ended, want)
	}
}

func TestSizeOfHeldResponsesEndsNoWindow(t *testing.T) {
	for _, path := range []string{
		"/value", "/parts", "/listing", "/changing listing", "/old version", "/long names",
	} {
		t.Run(path[1:], func(t *testing.T) {
			runPauseTest(t, false, func(t *testing.T, x *pauseTest) {
				x.resume()
				a := x.openWindow(1)
				x.follow(a, readsToClose, path)
				x.wantEnded(a, false)
				x.wantOpen(true)
				x.wantAnswered(true, x.write("/other", 0)) // no pause applies
				x.wantHeld(readsToClose - 1)

				x.link.Fail(protocol.ErrReconnect)
				synctest.Wait()
				x.wantHeld(0)
			})
		})
	}
}

func TestEachReceiptReleasesItsPartOfWindow(t *testing.T) {
	for _, path := range []string{"/value", "/long names", "/long ACL"} {
		t.Run(path[1:], func(t *testing.T) {
			runPauseTest(t, false, func(_ *testing.T, x *pauseTest) {
				const held, sent = 3, 2
				x.resume()
				a := x.openWindow(largeValue * 3 / 2)
				receipt := protocol.Message{Kind: protocol.KindSessionReceipt, Number: x.last}
				x.follow(a, sent+held, path)
				for i := range 2 * (sent + held) { // the surplus receipts are ignored
					x.wantHeld(max(held-i, 0))
					x.link.Send(receipt)
					synctest.Wait()
				}
				x.send(protocol.KindSessionReceipt) // of an unknown attachment
				x.wantOpen(true)
			})
		})
	}
}

func TestAgentOfOlderReleaseGetsNoWindow(t *testing.T) {
	runPauseTest(t, false, func(_ *testing.T, x *pauseTest) {
		x.resume()
		x.wantAnswered(true, x.follow(x.openWindow(0), 10, "/value"))
	})
}

// confirmAll sends more receipts than are due, as an agent does while its client awaits a reply.
func (x *pauseTest) confirmAll(a attachment, n int) {
	for range n {
		x.link.Send(protocol.Message{Kind: protocol.KindSessionReceipt, Number: a.window.holder.number})
		synctest.Wait()
	}
}

// followSlowly sends an ordered read, which runs until complete is called.
func (x *pauseTest) followSlowly(a attachment) (n uint64, complete func()) {
	x.mu.Lock()
	x.held = []func(){}
	x.mu.Unlock()
	n = x.follow(a, 1, "/value")

	x.mu.Lock()
	defer x.mu.Unlock()
	finish := x.held[0]
	x.held = nil
	return n, func() {
		finish()
		synctest.Wait()
	}
}

func TestOnlyOneWindowOvertakesRunningRequest(t *testing.T) {
	runPauseTest(t, false, func(_ *testing.T, x *pauseTest) {
		const reads, perWindow = 10, 2
		x.resume()
		a := x.openWindow(largeValue * 3 / 2)
		for range 2 { // each slow request has its own allowance
			first, completeFirst := x.followSlowly(a)
			second, completeSecond := x.followSlowly(a)
			last := x.follow(a, reads, "/value")
			x.confirmAll(a, reads)
			x.wantHeld(reads - perWindow)

			completeFirst()
			x.wantAnswered(true, first)
			x.confirmAll(a, reads)
			x.wantHeld(reads - perWindow)

			completeSecond()
			x.wantAnswered(true, second)
			x.wantHeld(reads - perWindow - 1)
			x.confirmAll(a, reads)
			x.wantAnswered(true, last)
		}
	})
}

func TestOvertakenResponseIsReleasedFirst(t *testing.T) {
	runPauseTest(t, false, func(_ *testing.T, x *pauseTest) {
		x.resume()
		a := x.openWindow(1)
		slow, complete := x.followSlowly(a)
		x.follow(a, 3, "/value")
		complete()
		x.wantHeld(3)
		x.confirmAll(a, 1)
		x.wantAnswered(true, slow)
		x.wantHeld(2)
	})
}
