package peernet

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"net"
	"sync"
	"testing"
)

// Frames of concurrent senders arrive intact and in each sender's order, despite partial writes.
func TestWriterKeepsOrder(t *testing.T) {
	const senders, frames = 8, 400
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	from, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	to, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer to.Close()
	w := newWriter(from)
	body := func(sender, i int) []byte { return bytes.Repeat([]byte{byte(sender), byte(i)}, 1+i*i%5000) }
	var work sync.WaitGroup
	full := make(chan struct{}) // closed once the queue exceeds the socket buffers
	var once sync.Once
	for s := range senders {
		work.Go(func() {
			for i := range frames {
				if !w.send(frame{call: uint64(s), method: 1,
					body: binary.BigEndian.AppendUint32(body(s, i), uint32(i))}) {
					t.Error("send() = false, want true")
					return
				}
				w.mu.Lock()
				if len(w.queue) > 1<<20 {
					once.Do(func() { close(full) })
				}
				w.mu.Unlock()
			}
		})
	}
	<-full
	in := bufio.NewReader(to)
	var next [senders]int
	for range senders * frames {
		f, err := readFrame(in)
		if err != nil {
			t.Fatal(err)
		}
		s := int(f.call)
		if want := binary.BigEndian.AppendUint32(body(s, next[s]),
			uint32(next[s])); !bytes.Equal(f.body, want) {
			t.Fatalf("frame %d of sender %d differs from the one that was sent", next[s], s)
		}
		next[s]++
	}
	work.Wait()
	from.Close()
	w.close()
	if w.send(frame{method: 1}) {
		t.Error("send() = true after close, want false")
	}
}
