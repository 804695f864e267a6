package peernet

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// A frame is: length of what follows (4 bytes), call id (8 bytes), method or kind of reply (1
// byte), body; numbers are big-endian.
type frame struct {
	call   uint64
	method byte
	body   []byte
}

const (
	frameHeader = 9
	// MaxFrame bounds a frame's length.
	MaxFrame = 64 << 20

	told = 0 // the call id of what is not answered

	replyOK    = 0xf0
	replyError = 0xf1 // body: code, text
)

// CodeUnknownMethod is the code of a call whose method the other side does not know.
const CodeUnknownMethod = 0xff

// RemoteError is what the other side's handler returned.
type RemoteError struct {
	Text string
	Code byte // the handler's choice
}

func (e *RemoteError) Error() string { return e.Text }

// ErrFrame: the other side sends what is no frame.
var ErrFrame = errors.New("malformed frame")

func failure(call uint64, e *RemoteError) frame {
	return frame{call: call, method: replyError, body: append([]byte{e.Code}, e.Text...)}
}

func (f frame) remoteError() error {
	if len(f.body) == 0 {
		return fmt.Errorf("%w: empty error message", ErrFrame)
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
	switch n -= frameHeader; {
	case n == 0:
	case n <= 1<<20:
		f.body = make([]byte, n)
		if _, err := io.ReadFull(r, f.body); err != nil {
			return frame{}, err
		}
	default: // grows with what is there, not with what the length claims
		var b bytes.Buffer
		if _, err := io.CopyN(&b, r, int64(n)); err != nil {
			return frame{}, err
		}
		f.body = b.Bytes()
	}
	return f, nil
}

// writer sends frames in order, many with one write. Who sends a frame writes it itself if nobody
// else is writing and the socket takes it at once, which saves waking another goroutine; the rest
// is done by a goroutine of its own.
type writer struct {
	c    net.Conn
	try  func([]byte) (int, error) // writes what goes at once; nil: nobody but the goroutine writes
	done chan struct{}

	mu      sync.Mutex
	cond    sync.Cond // of mu: something for the goroutine to write, or closed
	room    sync.Cond // of mu: the queue has shrunk, or closed
	queue   []byte    // guarded by mu
	spare   []byte    // guarded by mu; empty, for the next queue
	writing bool      // guarded by mu; somebody writes: nobody else may
	idling  bool      // guarded by mu; all in queue may wait for company, until late
	late    *time.Timer
	closed  bool // guarded by mu
}

// idleFor is how long a frame that may wait for company does.
const idleFor = time.Millisecond

// maxUnsent bounds a connection's unsent bytes: then senders wait. maxKept bounds what is kept of a
// queue's memory.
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

// sendIdly is send for what nobody waits for: it goes with the next frame, or after idleFor.
func (w *writer) sendIdly(f frame) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return
	}
	if len(w.queue) == 0 {
		w.idling = true
		w.late.Reset(idleFor)
	}
	w.add(f)
}

// flush sends what has waited for company in vain.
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
func (w *writer) add(f frame) {
	w.queue = binary.BigEndian.AppendUint32(w.queue, uint32(frameHeader+len(f.body)))
	w.queue = binary.BigEndian.AppendUint64(w.queue, f.call)
	w.queue = append(append(w.queue, f.method), f.body...)
}

// push has the queue written: by the caller if nothing waited before it and nobody is writing.
// Callers hold mu.
func (w *writer) push(first bool) {
	if first && !w.writing && w.try != nil {
		w.writeNow()
	}
	if len(w.queue) > 0 && !w.writing && !w.idling {
		w.cond.Signal()
	}
}

// unsent is how many bytes are queued.
func (w *writer) unsent() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.queue)
}

// writeNow writes what is queued as far as the socket takes it. Callers hold mu, which is free
// meanwhile.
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
	// mu stays held
}

// take makes the caller the one who writes, and gives mu free.
func (w *writer) take() []byte {
	out := w.queue
	w.queue, w.spare, w.writing, w.idling = w.spare, nil, true, false
	w.room.Broadcast()
	w.mu.Unlock()
	return out
}

// keep has written memory used again. Callers hold mu.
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
		_, err := w.c.Write(out)
		w.mu.Lock()
		w.writing = false
		if err != nil {
			w.end()
			return
		}
		w.keep(out)
	}
}

// end gives the connection up: its reader notices. Callers hold mu.
func (w *writer) end() {
	w.closed = true
	w.late.Stop()
	w.cond.Broadcast()
	w.room.Broadcast()
	w.c.Close()
}

func (w *writer) shut() {
	w.mu.Lock()
	w.closed = true
	w.late.Stop()
	w.cond.Broadcast()
	w.room.Broadcast()
	w.mu.Unlock()
}

// close stops the goroutine and waits for it; the connection must be closed already.
func (w *writer) close() {
	w.shut()
	<-w.done
}
