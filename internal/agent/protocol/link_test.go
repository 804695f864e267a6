package protocol

import (
	"bytes"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/wire"
)

// Links share pooled batches and read buffers, which must never mix or overwrite messages.
func TestLinksDeliverMessagesInOrder(t *testing.T) {
	const messages = 2000
	dataOf := func(link int, n uint64) []byte {
		size := int(n % 300)
		if n%500 == 0 {
			size = 2 * maxPooledOutput
		}
		return bytes.Repeat([]byte{byte(n) + byte(link)}, size)
	}
	var links sync.WaitGroup
	for link := range 4 {
		a, b := net.Pipe()
		from, to := NewLink(a, ClientBuffer), NewLink(b, ServerBuffer)
		to.Borrow = link%2 == 0
		links.Go(func() { _, _ = from.Read() }) // processes the receipts
		links.Go(func() {
			for n := range uint64(messages) {
				from.Send(Message{Kind: KindEvent, Number: n, Record: &Event{Data: dataOf(link, n)}})
			}
			from.Wait()
		})
		links.Go(func() {
			defer to.Fail(net.ErrClosed)
			check := func(n uint64, f Frame) {
				var ev Event
				if err := wire.Unmarshal(f.Body, &ev); err != nil || f.Number != n ||
					!bytes.Equal(ev.Data, dataOf(link, n)) {
					t.Errorf("link %d: frame %d = number %d, data %.20x, %v", link, n, f.Number, ev.Data, err)
				}
			}
			var kept []Frame
			for n := range uint64(messages) {
				f, err := to.Read()
				if err != nil {
					t.Errorf("link %d: Read() = %v", link, err)
					return
				}
				if to.Borrow {
					check(n, f)
				} else {
					kept = append(kept, f)
				}
			}
			for n, f := range kept {
				check(uint64(n), f)
			}
		})
	}
	links.Wait()
}

func TestSendQueueCountsSharedValueOnce(t *testing.T) {
	const size = 1 << 20
	values := make([]byte, size+maxQueued/size)
	for name, tc := range map[string]struct {
		stride int
		want   error
	}{"same value": {0, nil}, "different values": {1, errSlow}} {
		conn, peer := net.Pipe()
		l := NewLink(conn, ServerBuffer)
		for i := range maxQueued / size {
			l.SendWithNext(Message{Size: size, Shared: Share(values[i*tc.stride:], size)})
		}
		if err := l.Err(); err != tc.want {
			t.Errorf("%s: Err() = %v, want %v", name, err, tc.want)
		}
		conn.Close()
		peer.Close()
	}
}

func TestBorrowedBytesFillLinkWithoutClosingIt(t *testing.T) {
	const size = 1 << 20
	for name, tc := range map[string]struct {
		borrowed, messages int
		full               bool
		err                error
	}{
		"below the limit":  {size, fullSize/size - 1, false, nil},
		"borrowed":         {size, 2 * maxQueued / size, true, nil},
		"partly borrowed":  {size / 2, 2 * maxQueued / size, true, errSlow},
		"nothing borrowed": {0, maxQueued/size - 1, true, nil},
	} {
		conn, peer := net.Pipe()
		l := NewLink(conn, ServerBuffer)
		for range tc.messages {
			l.SendWithNext(Message{Size: size, Borrowed: tc.borrowed})
		}
		if full, err := l.Full(), l.Err(); full != tc.full || err != tc.err {
			t.Errorf("%s: Full() = %v and Err() = %v, want %v and %v", name, full, err, tc.full, tc.err)
		}
		conn.Close()
		peer.Close()
	}
}

func TestLinkRetainsMessageUntilItIsWritten(t *testing.T) {
	const large = fullSize + 1
	value, body := make([]byte, 1), make([]byte, 4*minWindow)
	for name, tc := range map[string]struct {
		first, second Message
		fullAfter     bool // the first message has been written
	}{
		"large first":  {Message{Size: large}, Message{}, false},
		"large second": {Message{}, Message{Size: large}, true},
		"shared value": {
			Message{Size: large, Shared: Share(value, large)},
			Message{Size: large, Shared: Share(value, large)}, true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				from, to := slowPair(t)
				written := make(chan struct{})
				tc.first.Encoded, tc.first.Written, tc.second.Encoded = body, written, body
				from.SendWithNext(tc.first)
				from.Send(tc.second)
				synctest.Wait()
				if !from.Full() {
					t.Error("the link is not full while its writer holds the messages")
				}

				if _, err := to.Read(); err != nil {
					t.Fatal(err)
				}
				<-written
				synctest.Wait()
				if got := from.Full(); got != tc.fullAfter {
					t.Errorf("Full() = %v after the first message, want %v", got, tc.fullAfter)
				}

				if _, err := to.Read(); err != nil {
					t.Fatal(err)
				}
				<-from.Drained()
				go to.Read()
				from.Wait()
				if n := from.retained.Load(); n != 0 {
					t.Errorf("the idle link retains %d bytes, want 0", n)
				}
			})
		})
	}
}

func TestWindowIsLimitedOnFastLink(t *testing.T) {
	var w window
	now := time.Now()
	if err := w.recordReceipt(w.recordWrite(10*maxWindow, 1, now), 0, now); err != nil {
		t.Fatal(err)
	}
	w.recordWrite(maxWindow, 1, now)
	if part := w.nextPart(minWindow, now); part != 0 {
		t.Errorf("nextPart = %d with maxWindow unconfirmed bytes, want 0", part)
	}
}
