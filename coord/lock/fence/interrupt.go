package fence

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"sync/atomic"
	"time"
)

// staleGrace is how long a superseded handler may still use its connection, so that a holder that
// is not paused receives a response.
const staleGrace = time.Second

// interrupter makes the reads and writes of a superseded request fail.
//
// Canceling a request's context does not end a read of its body or a write of its response, which
// block for as long as the client is paused. The interrupter therefore lets the connection's
// deadlines expire if the handler is still running after staleGrace.
//
// With HTTP/1, it must not expire the read deadline once the body has ended. The server then reads
// ahead to detect a disconnect, and a failure of that read cancels the contexts of all later
// requests on the connection.
type interrupter struct {
	control *http.ResponseController
	http1   bool
	body    *trackedBody // nil if the request has no body

	expiredReads, expiredWrites bool // set by run
}

// serveInterruptibly calls next with ctx, and interrupts its I/O if superseded is canceled.
func serveInterruptibly(
	ctx, superseded context.Context, next http.Handler, w http.ResponseWriter, r *http.Request,
) {
	r = r.WithContext(ctx)
	in := &interrupter{control: http.NewResponseController(w), http1: r.ProtoMajor == 1}
	if r.Body != nil && r.Body != http.NoBody {
		in.body = &trackedBody{ReadCloser: r.Body}
		r.Body = in.body
	}

	returned, finished := make(chan struct{}), make(chan struct{})
	forget := context.AfterFunc(superseded, func() {
		defer close(finished)
		in.run(returned)
	})
	// Wait for the interrupter, because the connection may serve another request afterwards.
	defer func() {
		close(returned)
		if !forget() {
			<-finished
			in.finish()
		}
	}()
	next.ServeHTTP(w, r)
}

// run expires the deadlines until returned is closed. It repeats that, because the handler may set
// deadlines of its own. If the ResponseWriter supports none, only the server's timeouts apply.
func (in *interrupter) run(returned <-chan struct{}) {
	past := time.Unix(1, 0)
	tick := time.NewTicker(staleGrace)
	defer tick.Stop()
	for {
		select {
		case <-returned:
			return
		case <-tick.C:
		}
		in.expiredWrites = in.control.SetWriteDeadline(past) == nil
		if in.body != nil && !in.body.ended.Load() {
			in.expiredReads = in.control.SetReadDeadline(past) == nil
		}
	}
}

// finish lets an HTTP/1 server send a response that the handler has only buffered, or closes the
// connection if it may be unusable.
func (in *interrupter) finish() {
	switch {
	case !in.http1:
	case in.expiredReads && !in.body.failed.Load():
		// The server may have consumed the body itself, and been reading ahead.
		if conn, _, err := in.control.Hijack(); err == nil {
			conn.Close()
		}
	case in.expiredWrites:
		_ = in.control.SetWriteDeadline(time.Now().Add(staleGrace)) // the connection may be closed
	}
}

// trackedBody records how far a handler has read the body of a request.
type trackedBody struct {
	io.ReadCloser
	ended  atomic.Bool // a read has returned io.EOF
	failed atomic.Bool // a read has timed out, so the server will not reuse the connection
}

func (b *trackedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	switch {
	case errors.Is(err, io.EOF):
		b.ended.Store(true)
	case errors.Is(err, os.ErrDeadlineExceeded):
		b.failed.Store(true)
	}
	return n, err
}
