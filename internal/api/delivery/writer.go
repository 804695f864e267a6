// Package delivery gets HTTP responses to their clients, and bounds what a slow client costs.
//
// [Writer] ends a response whose client stops reading, and keeps an unread request body from
// destroying a response. [Admit] lets a handler report the memory that its response holds.
package delivery

import (
	"errors"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	// MaxPause is how long a write to a client may block. A whole response may take any time.
	MaxPause = 30 * time.Second
	// chunkSize is the most that a client must accept within MaxPause.
	chunkSize = 32 << 10
	// bufferSize is how much net/http accepts without writing to the connection.
	bufferSize = 2 << 10

	// A response is stalled once a write has blocked for minStall, and for as long as all earlier
	// bytes take at stallRate bytes per second. The second condition allows for a socket buffer of
	// several megabytes, which accepts nothing more until the client has read a third of it.
	minStall, stallRate = 5 * time.Second, 256 << 10
	// A client that accepts a write after slowWrite has shown that it is slow, and not paused.
	slowWrite = time.Second
)

// Writer is the ResponseWriter through which all responses pass. It writes in chunks, and ends the
// response if one of them blocks for [MaxPause].
//
// That takes a write deadline. If an application's middleware hides the deadlines, or a write
// blocks a whole HTTP/2 connection, only the timeouts of the application's server apply.
//
// SetWriteDeadline and EndIfStalled may be called concurrently with the handler's writes.
type Writer struct {
	http.ResponseWriter
	deadlines deadlines // nil if the underlying writer has none
	request   *http.Request
	body      requestBody
	buffered  int  // the bytes since the last flush
	started   bool // the status is set
	closing   bool // the response announces the end of the connection; see unread.go

	mu      sync.Mutex // guards the fields below
	pause   time.Duration
	limit   time.Time // when the response ends regardless of progress; zero for never
	since   time.Time // the start of the current write, or zero
	sent    int64
	resumed bool // see slowWrite
}

// deadlines is the part of http.ResponseController that net/http's own writers implement.
type deadlines interface {
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
}

// Serve calls next with a [Writer] for w, unless w already wraps one.
func Serve(next http.Handler, w http.ResponseWriter, r *http.Request) {
	if WriterOf(w) != nil {
		next.ServeHTTP(w, r)
		return
	}
	out := &Writer{ResponseWriter: w, deadlines: find[deadlines](w), request: r, pause: MaxPause}
	out.trackBody()
	defer out.finish()
	next.ServeHTTP(out, r)
}

// WriterOf returns the [Writer] that w is or wraps, or nil.
func WriterOf(w http.ResponseWriter) *Writer { return find[*Writer](w) }

// find returns the outermost writer of type T that w is or wraps, or the zero value.
func find[T any](w http.ResponseWriter) (none T) {
	for {
		if found, ok := w.(T); ok {
			return found
		}
		outer, ok := w.(interface{ Unwrap() http.ResponseWriter })
		if !ok {
			return none
		}
		w = outer.Unwrap()
	}
}

// Unwrap gives http.ResponseController access to the underlying writer.
func (w *Writer) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w *Writer) WriteHeader(code int) {
	if !w.started {
		w.start()
		w.ResponseWriter.WriteHeader(code)
	}
}

// Write implements http.ResponseWriter.
func (w *Writer) Write(b []byte) (n int, err error) {
	w.start()
	w.buffered += len(b)
	if w.buffered <= bufferSize {
		return w.ResponseWriter.Write(b)
	}
	for chunk := range slices.Chunk(b, chunkSize) {
		m, err := w.send(chunk)
		n += m
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// FlushError implements the flush of http.ResponseController.
func (w *Writer) FlushError() error {
	w.start()
	w.buffered = 0
	_, err := w.send(nil)
	return err
}

// SetWriteDeadline ends the response at the given time, even if its client makes progress. It
// cannot postpone an earlier deadline.
func (w *Writer) SetWriteDeadline(t time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.endAt(t)
	return nil
}

// Abort ends the response abnormally, so that the client can detect the truncation.
func (w *Writer) Abort() { _ = w.SetWriteDeadline(time.Unix(1, 0)) }

// SetMaxPause replaces [MaxPause] for the further writes of this response.
func (w *Writer) SetMaxPause(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pause = d
}

// EndIfStalled aborts the response if its client appears to have stopped reading, and reports
// whether it has; see minStall. It spares a client that has already resumed after blocking a write.
func (w *Writer) EndIfStalled() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	stall := max(minStall, time.Duration(w.sent/stallRate)*time.Second)
	stalled := !w.since.IsZero() && !w.resumed && time.Since(w.since) >= stall
	if stalled {
		w.endAt(w.since)
	}
	return stalled
}

// endAt lowers w.limit to t, unless t is zero. The caller must hold w.mu.
func (w *Writer) endAt(t time.Time) {
	if t.IsZero() || !w.limit.IsZero() && w.limit.Before(t) {
		return
	}
	w.limit = t
	if !w.since.IsZero() {
		w.setDeadline(w.deadline(w.since))
	}
}

// deadline returns the deadline of a write that starts at the given time. The caller must hold
// w.mu.
func (w *Writer) deadline(start time.Time) time.Time {
	if t := start.Add(w.pause); w.limit.IsZero() || t.Before(w.limit) {
		return t
	}
	return w.limit
}

func (w *Writer) setDeadline(t time.Time) {
	if w.deadlines != nil {
		_ = w.deadlines.SetWriteDeadline(t) // fails only if the write fails too
	}
}

// send writes one chunk, or flushes if that is nil, within its deadline.
func (w *Writer) send(chunk []byte) (n int, err error) {
	if !w.beginWrite() {
		return 0, os.ErrDeadlineExceeded
	}
	if chunk == nil {
		err = http.NewResponseController(w.ResponseWriter).Flush()
	} else {
		n, err = w.ResponseWriter.Write(chunk)
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil && !errors.Is(err, http.ErrNotSupported) {
		w.limit = w.since
	}
	w.sent += int64(n)
	w.resumed = w.resumed || time.Since(w.since) >= slowWrite
	w.since = time.Time{}
	w.setDeadline(w.limit) // with HTTP/2, a deadline also ends a stream that is idle
	return n, err
}

// beginWrite sets the deadline of a write, or returns false if the response has ended.
func (w *Writer) beginWrite() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if !w.deadline(now).After(now) {
		return false
	}
	w.since = now
	w.setDeadline(w.deadline(w.since))
	return true
}

// finish completes the response after its handler has returned.
func (w *Writer) finish() {
	w.discardBody()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.setDeadline(w.deadline(time.Now())) // net/http has yet to write what it has buffered
}
