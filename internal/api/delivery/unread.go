package delivery

import (
	"errors"
	"io"
	"net/http"
	"time"
)

// Closing a connection with unread input resets it, and a client that is still sending then loses
// the response. A proxy also takes that for a failure of the server. net/http discards at most
// 256 KiB, and nothing if the request has "Connection: close", so Writer discards the rest itself.
//
// A small body is discarded before the response, and its connection remains usable. Any other body
// may not arrive in time. Its response is therefore sent first, and announces the end of the
// connection, so that a client that reads while it sends can stop. HTTP/2 needs none of this,
// because it ends only the request's stream.
const (
	// MaxDiscard is how long the server discards a body that the handler has not read.
	MaxDiscard = 250 * time.Millisecond
	smallBody  = 64 << 10
)

// requestBody records how far a handler has read a body.
type requestBody struct {
	io.ReadCloser       // nil if there is nothing to discard
	err           error // of the last Read
}

func (b *requestBody) Read(p []byte) (n int, _ error) {
	n, b.err = b.ReadCloser.Read(p)
	return n, b.err
}

func (b *requestBody) isUnread() bool { return b.ReadCloser != nil && !errors.Is(b.err, io.EOF) }

// trackBody replaces the request's body until discardBody.
func (w *Writer) trackBody() {
	r := w.request
	if r.Body != nil && r.Body != http.NoBody && r.ProtoMajor == 1 && w.deadlines != nil {
		w.body.ReadCloser, r.Body = r.Body, &w.body
	}
}

// start completes the header before the status is set. Further calls do nothing.
func (w *Writer) start() {
	if w.started {
		return
	}
	w.started = true
	if !w.body.isUnread() {
		return
	}
	r := w.request
	small := r.ContentLength > 0 && r.ContentLength <= smallBody
	if !small || w.body.err != nil || r.Header.Get("Expect") != "" {
		w.closing = true
		w.Header().Set("Connection", "close")
	}
}

// discardBody discards the unread part of the request's body, for at most MaxDiscard.
func (w *Writer) discardBody() {
	if w.body.ReadCloser == nil {
		return
	}
	w.request.Body = w.body.ReadCloser
	if !w.body.isUnread() {
		return
	}
	deadline := time.Now().Add(MaxDiscard)
	_ = w.deadlines.SetReadDeadline(deadline) // fails only if the reads fail too
	if !w.started {
		return // a read could still send "100 Continue"
	}

	// A response without a length is incomplete until the handler has returned. Middleware may
	// remove the length during the flush.
	hasLength := func() bool { return w.Header().Get("Content-Length") != "" }
	delivered := w.closing && hasLength() && w.FlushError() == nil && hasLength()
	_, err := io.Copy(io.Discard, w.body.ReadCloser)
	if err == nil || !delivered || !time.Now().Before(deadline) {
		return
	}

	// net/http refuses to read a chunked body after an error, and any body for which it has not
	// sent the expected "100 Continue". A client need not wait for that, though.
	if conn, _, err := http.NewResponseController(w.ResponseWriter).Hijack(); err == nil {
		defer conn.Close()
		if conn.SetReadDeadline(deadline) == nil {
			_, _ = io.Copy(io.Discard, conn)
		}
	}
}
