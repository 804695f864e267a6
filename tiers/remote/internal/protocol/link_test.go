package protocol

import (
	"bytes"
	"net"
	"sync"
	"testing"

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
			l.SendWithNext(Message{Size: size, Shared: values[i*tc.stride:][:size]})
		}
		if err := l.Err(); err != tc.want {
			t.Errorf("%s: Err() = %v, want %v", name, err, tc.want)
		}
		conn.Close()
		peer.Close()
	}
}
