package zkcompat

import (
	"io"
	"net"
	"slices"
	"time"
)

const (
	// A blocked connection reads up to readAheadStep bytes per readAheadInterval. That soon frees
	// enough of a client's send buffer to wake it, and buffers little more than that takes.
	readAheadInterval = 50 * time.Millisecond
	readAheadStep     = 1 << 20
	// A step's first read is small, because a stalled client usually has sent nothing more.
	readAheadProbe = 64
	readAheadChunk = 64 << 10
)

// readAhead holds the input that an agent has received from a client, but has yet to handle. The
// reader owns it, and handles it before any further input from the socket.
//
// A client such as kazoo reads no reply while its write of a request is blocked. If the reader is
// then waiting for replies to be sent, because of a delete (see valueReads) or a full reply queue,
// neither side can proceed. That is likely at an agent, whose client has a round trip to the member
// in which to fill the socket with requests. So while the reader waits and the sender is blocked,
// the reader moves input into this buffer. The client's write returns, and it reads its replies.
//
// Nothing is buffered while the reader waits for the member. The client would only send more, and
// the buffer would be full by the time that it is needed.
//
// A connection buffers at most a quarter of Config.MaxMemory, and nothing while half of that memory
// is in use. The rest remains for large requests, which cannot evict these buffers. Stalled clients
// must not deny others a buffer, so while that half is in use, a connection with buffered input is
// closed once it has stalled for replyStallTime.
type readAhead struct {
	memory *memory
	chunks net.Buffers
	size   int // the total of chunks, which is pinned in memory

	progress   uint32    // changes when the client accepts data
	progressAt time.Time // when it last did, or the buffer was empty
}

// hasStalled records the client's progress, and reports whether it has made none for replyStallTime
// while input was buffered.
func (a *readAhead) hasStalled(progress uint32) bool {
	if progress != a.progress || a.size == 0 {
		a.progress, a.progressAt = progress, time.Now()
	}
	return time.Since(a.progressAt) >= replyStallTime
}

// fill buffers one step of the input from read, which must not wait for the client. It ignores
// errors, because the reader finds the connection closed after the buffered requests.
func (a *readAhead) fill(read func([]byte) (int, error)) {
	end := min(a.size+readAheadStep, a.memory.limit/4)
	for size := readAheadProbe; a.size < end && !a.memory.isHalfUsed(); size = readAheadChunk {
		b := make([]byte, min(size, end-a.size))
		n, _ := read(b)
		if n <= 0 {
			return
		}
		if n < len(b) {
			b = slices.Clone(b[:n]) // releases the remainder
		}
		a.chunks = append(a.chunks, b)
		a.size += n
		a.memory.pin(n)
	}
}

// isEmpty reports whether no input is buffered. a may be nil.
func (a *readAhead) isEmpty() bool { return a == nil || a.size == 0 }

// Read implements io.Reader.
func (a *readAhead) Read(p []byte) (int, error) {
	if a.isEmpty() {
		return 0, io.EOF
	}
	n, _ := a.chunks.Read(p) // the only error is io.EOF, with the last bytes
	a.size -= n
	a.memory.pin(-n)
	return n, nil
}

// discard releases the input of a closed connection. a may be nil.
func (a *readAhead) discard() {
	if !a.isEmpty() {
		a.memory.pin(-a.size)
		a.chunks, a.size = nil, 0
	}
}

// awaitOrReadAhead is like await, but reads ahead if the sender takes no further reply for
// readAheadInterval. Only the reader calls it, with mu held.
func (o *output) awaitOrReadAhead() {
	due, sent := false, o.sent
	timer := time.AfterFunc(readAheadInterval, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		due = true
		o.broadcast()
	})
	o.await()
	timer.Stop()

	if due && o.claimed && o.sent == sent && o.dead == nil {
		progress := o.progress()
		o.mu.Unlock()
		defer o.mu.Lock()
		o.conn.readAhead(progress)
	}
}

// bufferedInput returns the connection's readAhead, or nil if it has none.
func (c *conn) bufferedInput() *readAhead {
	if l := c.lease.Load(); l != nil {
		return l.ahead
	}
	return nil
}

// readAhead buffers one step of the connection's input. progress is that of output.progress.
func (c *conn) readAhead(progress uint32) {
	l := c.lease.Load()
	if l.ahead == nil {
		l.ahead = &readAhead{memory: &c.srv.memory}
	}
	if l.ahead.hasStalled(progress) && c.srv.memory.isHalfUsed() {
		l.ahead.progressAt = time.Now() // the connection closes in the background
		c.srv.closeEvicted([]*conn{c})
		return
	}
	if c.stream == nil {
		l.ahead.fill(func(p []byte) (int, error) { return readNow(uintptr(c.event.fd), p) })
		return
	}

	// Not every stream has a non-blocking read. These calls fail only on a closed connection.
	nc := c.stream.nc
	l.ahead.fill(func(p []byte) (int, error) {
		_ = nc.SetReadDeadline(time.Now().Add(time.Millisecond))
		return nc.Read(p)
	})
	_ = nc.SetReadDeadline(time.Time{})
	if c.closeReason() != nil {
		c.wake() // the deadlines may have undone an earlier call
	}
}
