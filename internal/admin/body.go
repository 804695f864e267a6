package admin

import (
	"errors"
	"io"
	"net/http"
	"time"
)

// maxPause is the longest that a client may pause while sending a request body.
const maxPause = 30 * time.Second

// withBodyTimeout applies a deadline to each read of a request body. Large bodies such as backups
// may take any total time, but a client that stalls loses its connection.
func withBodyTimeout(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Body != nil && r.Body != http.NoBody {
			b := &body{r.Body, http.NewResponseController(w)}
			// Set a deadline now, because net/http drains any unread body before it responds.
			b.setDeadline(time.Now().Add(maxPause))
			r.Body = b
		}
		next.ServeHTTP(w, r)
	})
}

type body struct {
	io.ReadCloser
	control *http.ResponseController
}

func (b *body) Read(p []byte) (int, error) {
	b.setDeadline(time.Now().Add(maxPause))
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, io.EOF) { // the deadline applies only to the body
		b.setDeadline(time.Time{})
	}
	return n, err
}

// setDeadline sets the deadline for the next read, if the connection supports deadlines.
func (b *body) setDeadline(until time.Time) { _ = b.control.SetReadDeadline(until) }
