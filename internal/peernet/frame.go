package peernet

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"
)

// A frame is one RPC request or reply. On the wire, it consists of the remaining length (4 bytes),
// the call ID (8 bytes), the method or reply type (1 byte) and the body. Numbers are big-endian.
type frame struct {
	call   uint64
	method byte
	body   []byte
}

const (
	frameHeader = 9
	// MaxFrame is the maximum length of a frame in bytes.
	MaxFrame = 64 << 20

	oneWayCall = 0 // the call ID of a one-way message, which gets no reply

	replyOK    = 0xf0
	replyError = 0xf1 // the body is an error code followed by the message
)

// CodeUnknownMethod is the RemoteError code for a method that the peer does not implement.
const CodeUnknownMethod = 0xff

// RemoteError is an error that the peer's handler returned.
type RemoteError struct {
	Text string
	Code byte // an error code that the handler defines
}

func (e *RemoteError) Error() string { return e.Text }

// ErrFrame indicates that the peer sent a malformed frame.
var ErrFrame = errors.New("malformed frame")

func failure(call uint64, e *RemoteError) frame {
	return frame{call: call, method: replyError, body: append([]byte{e.Code}, e.Text...)}
}

// appendTo appends the encoding of f to b.
func (f frame) appendTo(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(frameHeader+len(f.body)))
	b = binary.BigEndian.AppendUint64(b, f.call)
	return append(append(b, f.method), f.body...)
}

func (f frame) remoteError() error {
	if len(f.body) == 0 {
		return fmt.Errorf("%w: the peer sent an error response with no message", ErrFrame)
	}
	return &RemoteError{Code: f.body[0], Text: string(f.body[1:])}
}

func readFrame(r *bufio.Reader) (frame, error) {
	var head [4 + frameHeader]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return frame{}, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n < frameHeader || n > MaxFrame {
		return frame{}, fmt.Errorf("%w: %d bytes", ErrFrame, n)
	}
	f := frame{call: binary.BigEndian.Uint64(head[4:]), method: head[12]}
	n -= frameHeader
	switch {
	case n == 0:
	case n <= 1<<20:
		f.body = make([]byte, n)
		if _, err := io.ReadFull(r, f.body); err != nil {
			return frame{}, err
		}
	default: // allocate as data arrives, because the declared length is untrusted
		var b bytes.Buffer
		if _, err := io.CopyN(&b, r, int64(n)); err != nil {
			return frame{}, err
		}
		f.body = b.Bytes()
	}
	return f, nil
}

// writer sends frames in order, and batches them into few writes. If no write is in progress, the
// sending goroutine tries a non-blocking write itself, which avoids a goroutine wake-up. A
// background goroutine writes whatever remains.
type writer struct {
	c    net.Conn
	try  func([]byte) (int, error) // non-blocking write; if nil, only the goroutine writes
	done chan struct{}

	mu      sync.Mutex
	cond    sync.Cond // signaled when the goroutine has data to write, or on close
	room    sync.Cond // signaled when the queue shrinks, or on close
	queue   []byte    // guarded by mu
	spare   []byte    // an empty buffer for the next queue; guarded by mu
	writing bool      // a write is in progress; guarded by mu
	idling  bool      // queue holds only deferred frames, until late fires; guarded by mu
	late    *time.Timer
	closed  bool // guarded by mu
}

// MaxDeferred is how many empty replies the server batches before it writes them (see Method.Idle).
// A caller that allows more calls in flight than this never waits for a batched reply.
const MaxDeferred = 4

// maxDeferral is how long an incomplete batch of empty replies may wait to be written together with
// another frame. It is long enough that the timer does not fire between the requests of a single
// busy client.
const maxDeferral = 20 * time.Millisecond

// maxUnsent is the number of queued bytes above which senders block. maxKept is the largest buffer
// that is retained for reuse.
const (
	maxUnsent = 32 << 20
	maxKept   = 1 << 20
)

func newWriter(c net.Conn) *writer {
	w := &writer{c: c, try: tryWriter(c), done: make(chan struct{})}
	w.cond.L, w.room.L = &w.mu, &w.mu
	w.late = time.AfterFunc(time.Hour, w.flush)
	w.late.Stop()
	go w.run()
	return w
}

// sendDeferred queues a frame without a body that is not latency-sensitive. It is written with the
// next regular frame, once MaxDeferred such frames are queued, or after maxDeferral.
func (w *writer) sendDeferred(f frame) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return
	}
	if len(w.queue) == 0 {
		w.idling = true
		w.late.Reset(maxDeferral)
	}
	w.add(f)
	if w.idling && len(w.queue) >= MaxDeferred*(4+frameHeader) {
		w.idling = false
		w.push(true)
	}
}

// flush writes the deferred frames if no regular frame has flushed them in time.
func (w *writer) flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || !w.idling {
		return
	}
	w.idling = false
	w.push(true)
}

func (w *writer) send(f frame) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.queue) > maxUnsent && !w.closed {
		w.room.Wait()
	}
	if w.closed {
		return false
	}
	first := len(w.queue) == 0 || w.idling
	w.idling = false
	w.add(f)
	w.push(first)
	return true
}

// add queues a frame. Callers hold mu.
func (w *writer) add(f frame) { w.queue = f.appendTo(w.queue) }

// push starts writing the queued frames. If first is set, meaning that no earlier frame is waiting
// for the background goroutine, and no write is in progress, it writes what it can on the calling
// goroutine. It wakes the background goroutine for the rest. Callers hold mu.
func (w *writer) push(first bool) {
	if first && !w.writing && w.try != nil {
		w.writeNow()
	}
	if len(w.queue) > 0 && !w.writing && !w.idling {
		w.cond.Signal()
	}
}

// unsent returns the number of queued bytes.
func (w *writer) unsent() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.queue)
}

// writeNow writes as much of the queue as the socket accepts without blocking. Callers hold mu,
// which is released during the write.
func (w *writer) writeNow() {
	out := w.take()
	n, err := w.try(out)
	w.mu.Lock()
	w.writing = false
	switch {
	case err != nil:
		w.end()
	case n < len(out):
		w.queue = append(out[n:], w.queue...)
	default:
		w.keep(out)
	}
	// Return with mu held.
}

// take removes and returns the queued bytes, marks a write as in progress, and unlocks mu.
func (w *writer) take() []byte {
	out := w.queue
	w.queue, w.spare, w.writing, w.idling = w.spare, nil, true, false
	w.room.Broadcast()
	w.mu.Unlock()
	return out
}

// keep retains a written buffer for reuse, unless it is too large. Callers hold mu.
func (w *writer) keep(out []byte) {
	if cap(out) <= maxKept {
		w.spare = out[:0]
	}
}

func (w *writer) run() {
	defer close(w.done)
	w.mu.Lock()
	defer w.mu.Unlock()
	for {
		for (len(w.queue) == 0 || w.writing || w.idling) && !w.closed {
			w.cond.Wait()
		}
		if w.closed {
			return
		}
		out := w.take()
		err := w.writeAll(out)
		w.mu.Lock()
		w.writing = false
		if err != nil {
			w.end()
			return
		}
		w.keep(out)
	}
}

// maxWrite limits one blocking write, so that the start of a long frame reaches the peer early even
// on a connection that delivers each write as a whole.
const maxWrite = 64 << 10

func (w *writer) writeAll(b []byte) error {
	for part := range slices.Chunk(b, maxWrite) {
		if _, err := w.c.Write(part); err != nil {
			return err
		}
	}
	return nil
}

// end closes the connection after a write error, so that its reader fails too. Callers hold mu.
func (w *writer) end() {
	w.shut()
	w.c.Close()
}

// shut stops the goroutine and releases the blocked senders. Callers hold mu.
func (w *writer) shut() {
	w.closed = true
	w.late.Stop()
	w.cond.Broadcast()
	w.room.Broadcast()
}

// close stops the goroutine and waits for it; the connection must be closed already.
func (w *writer) close() {
	w.mu.Lock()
	w.shut()
	w.mu.Unlock()
	<-w.done
}
