package protocol

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// slowConn writes 100 kB/s.
type slowConn struct{ net.Conn }

func (c slowConn) Write(b []byte) (n int, err error) {
	for len(b) > 0 && err == nil {
		var k int
		time.Sleep(10 * time.Millisecond)
		k, err = c.Conn.Write(b[:min(len(b), 1000)])
		b, n = b[k:], n+k
	}
	return n, err
}

// slowPair returns two links, and reads the receipts that the sender gets.
func slowPair(t *testing.T) (from, to *Link) {
	a, b := net.Pipe()
	from, to = NewLink(slowConn{a}, ClientBuffer), NewLink(b, ServerBuffer)
	var reading sync.WaitGroup
	reading.Go(func() {
		_, err := from.Read()
		from.Fail(err)
	})
	t.Cleanup(func() {
		to.Fail(net.ErrClosed)
		reading.Wait()
		from.Wait()
		to.Wait()
	})
	return from, to
}

func TestUrgentMessageOvertakesTransfer(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		from, to := slowPair(t)
		long := bytes.Repeat([]byte("abcdefg"), 400_000) // takes longer than writeTimeout
		from.Send(Message{Kind: KindSubmit, Number: 1, Encoded: long})
		from.Send(Message{Kind: KindSubmit, Number: 2})
		time.AfterFunc(time.Second, func() {
			from.Send(Message{Kind: KindTouch, Number: 3, Urgent: true})
		})
		for _, n := range []uint64{3, 1, 2} {
			f, err := to.Read()
			if err != nil || f.Number != n {
				t.Fatalf("Read = frame %d, %v; want frame %d", f.Number, err, n)
			}
			if n == 1 && !bytes.Equal(f.Body, long) {
				t.Errorf("the long frame has changed")
			}
		}
	})
}

// The receipts show the sender that the reader is alive while a part arrives slowly.
func TestReaderReportsProgressOfLongFrame(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		from, to := slowPair(t)
		to.ReportProgress = true
		frame, err := AppendMessage(nil, &Message{Kind: KindSubmit, Encoded: make([]byte, 200_000)})
		if err != nil {
			t.Fatal(err)
		}
		written := make(chan error)
		go func() { written <- from.Flush(frame) }()
		if _, err := to.Read(); errors.Join(err, <-written) != nil {
			t.Fatalf("the transfer failed; Read = %v", err)
		}
		if n := from.Arrivals(); n < 15 || n > 20 {
			t.Errorf("the sender got %d receipts in 2 s, want about 20", n)
		}
	})
}

func TestOversizeFrameInPartsIsDiscarded(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		from, to := slowPair(t)
		to.MaxBody = 10_000
		from.Send(Message{Kind: KindSubmit, Number: 1, Encoded: make([]byte, 50_000)})
		from.Send(Message{Kind: KindSubmit, Number: 2})
		if f, err := to.Read(); err != nil || f.Oversize != 50_000 || f.Body != nil {
			t.Errorf("Read = oversize %d, %d bytes, %v; want a discarded body", f.Oversize, len(f.Body), err)
		}
		if f, err := to.Read(); err != nil || f.Number != 2 {
			t.Errorf("the next Read = frame %d, %v; want frame 2", f.Number, err)
		}
	})
}

func TestLinkFailsIfPeerConfirmsNothing(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		a, b := net.Pipe()
		l := NewLink(a, ClientBuffer)
		l.Send(Message{Kind: KindEvent, Encoded: make([]byte, 1<<20)})
		if n, _ := io.Copy(io.Discard, b); n > 2*minWindow {
			t.Errorf("the link sent %d bytes without a receipt, want about %d", n, minWindow)
		}
		l.Wait()
		if err := l.Err(); !errors.Is(err, errStalled) {
			t.Errorf("Err = %v, want %v", err, errStalled)
		}
	})
}

type scriptedConn struct {
	net.Conn
	script io.Reader
}

func (c scriptedConn) Read(b []byte) (int, error) { return c.script.Read(b) }

func TestReadRejectsMalformedPartsAndReceipts(t *testing.T) {
	for name, b := range map[string][]byte{
		"first part without a prefix": appendPrefix(nil, KindPart, 0, 3),
		"part longer than its frame": appendPrefix(
			appendPrefix(nil, KindPart, 0, prefixSize+5), KindSubmit, 1, 4),
		"frame above the limit": appendPrefix(
			appendPrefix(nil, KindPart, 0, prefixSize), KindSubmit, 1, MaxFrame),
		"receipt for unsent data": append(appendPrefix(nil, KindReceipt, 1, 8), make([]byte, 8)...),
		"receipt without a clock": appendPrefix(nil, KindReceipt, 0, 1),
	} {
		l := NewLink(scriptedConn{script: bytes.NewReader(b)}, ServerBuffer)
		if _, err := l.Read(); !errors.Is(err, ErrFrame) {
			t.Errorf("%s: Read = %v, want ErrFrame", name, err)
		}
	}
}

// countingConn counts the calls of Write.
type countingConn struct {
	net.Conn
	writes atomic.Int32
}

func (c *countingConn) Write(b []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(b)
}

func TestOnlyShortDelayedMessagesShareAnUrgentWrite(t *testing.T) {
	for size, writes := range map[int]int32{50: 1, maxSharedWrite: 2} {
		faketime.Test(t, func(t *testing.T) {
			here, there := net.Pipe()
			conn := &countingConn{Conn: here}
			from, to := NewLink(conn, ClientBuffer), NewLink(there, ClientBuffer)
			defer from.Fail(net.ErrClosed)
			start := time.Now()
			var f Flusher
			f.Send(from, Message{Kind: KindBatch, Number: 1, Size: size, Encoded: make([]byte, size)})
			f.Send(from, Message{Kind: KindBatch, Number: 2})
			from.Send(Message{Kind: KindResponse, Number: 0, Urgent: true})
			for want := range uint64(3) {
				if f, err := to.Read(); err != nil || f.Number != want {
					t.Fatalf("Read() = frame %d, %v, want frame %d", f.Number, err, want)
				}
			}
			if delay := time.Since(start); delay != 0 {
				t.Errorf("the messages arrived after %v, want no delay", delay)
			}
			f.Wait()
			from.Wait()
			if got := conn.writes.Load(); got != writes {
				t.Errorf("writes with a message of %d bytes = %d, want %d", size, got, writes)
			}
		})
	}
}

func TestLongResponsesArriveIntact(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		defer here.Close()
		from, to := NewLink(here, ServerBuffer), NewLink(there, ClientBuffer)
		go from.Read() // processes the receipts
		var sent []Message
		random := rand.NewChaCha8([32]byte{})
		for _, sizes := range [][]int{
			{1}, {300}, {255, 256, 0, 257}, {3 * maxPart, 10, maxPart}, {},
			slices.Repeat([]int{maxPart}, MaxFrame/maxPart), {1000},
		} {
			r, values := new(Response), make([]byte, 3*maxPart)
			random.Read(values)
			for i, size := range sizes {
				r.View.Parts = append(r.View.Parts, tiers.PartResult{View: tiers.View{Data: values[i : i+size]}})
			}
			sent = append(sent, Message{Kind: KindResponse, Size: maxPart, Record: r})
			from.SendWithNext(sent[len(sent)-1])
		}
		from.Send(Message{Kind: KindPing})
		for i := range sent {
			want, _ := AppendMessage(nil, &sent[i])
			if f, err := to.Read(); err != nil || !bytes.Equal(f.Body, want[4+HeaderSize:]) {
				t.Fatalf("response %d has %d bytes, %v; want its encoding", i, len(f.Body), err)
			}
		}
	})
}

func TestStalledResponseHoldsNoCopyOfItsValues(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const values, size = 16, 1 << 20
		here, _ := net.Pipe()
		defer here.Close()
		l := NewLink(here, ServerBuffer)
		part := tiers.PartResult{View: tiers.View{Data: make([]byte, size)}}
		r := &Response{View: tiers.View{Parts: slices.Repeat([]tiers.PartResult{part}, values)}}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		l.Send(Message{Kind: KindResponse, Size: values * size, Record: r})
		synctest.Wait()
		runtime.ReadMemStats(&after)
		if got := after.TotalAlloc - before.TotalAlloc; got > size {
			t.Errorf("the link has allocated %d bytes, want at most %d", got, size)
		}
	})
}
