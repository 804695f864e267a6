package admin

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/retry"
)

const (
	// maxPause is the longest that a client may pause while sending a request body. The whole body
	// may take any time.
	maxPause = 30 * time.Second

	// smallBody is the size up to which a body never waits for memory. It covers registrations and
	// the values of locks.
	smallBody = 64 << 10
	// An upload waits for memory for up to maxMemoryWait in total, and checks every memoryPoll.
	maxMemoryWait, memoryPoll = 5 * time.Second, 10 * time.Millisecond
	// An upload is slow if it takes slowUpload, apart from waits for memory, to receive its next
	// smallBody bytes or its end.
	slowUpload = time.Second
)

var errUploadsFull = httpjson.Errorf(http.StatusServiceUnavailable,
	"this server is receiving too many uploads, so the request had no effect: retry, or use another member")

// uploads bounds the memory and the connections that request bodies occupy. When either runs short,
// the slowest upload gets errUploadsFull.
//
// Memory is charged as a body arrives, so that a declared length reserves nothing, and is returned
// when the handler ends. Partial bodies could fill the budget and wait for each other, so one
// upload at a time is exempt from it. That also admits a body that is larger than the budget, up to
// maxBody. The others wait, and end any slow upload that holds memory. They never end one that
// makes progress, because clients that retry would then keep ending each other.
//
// A body occupies its connection while the handler is blocked in Read. Beyond maxReading such
// bodies, those that have been blocked longest are ended once they are slow, which spares a burst of
// requests from distant clients. Beyond twice as many, they are ended immediately. Refusing the
// newcomer instead would let stalled clients lock out all others.
type uploads struct {
	maxBytes   func() int64
	maxBody    func() int64
	maxReading int

	mu        sync.Mutex // guards the fields below
	bytes     int64      // the sum of body.size
	overdrawn *body      // the upload that is exempt from maxBytes, or nil
	reading   []*body    // the bodies in Read, the longest blocked first
}

// body is a request body that uploads limits.
type body struct {
	io.ReadCloser
	uploads *uploads
	request *http.Request
	control *http.ResponseController
	spooled bool // the handler writes the body to a file

	// uploads.mu guards the fields below.
	slowAt   time.Time     // when the upload becomes slow; zero before the first Read
	waited   time.Duration // for memory
	received int64
	size     int64 // the bytes in memory
	surplus  bool  // the current Read is beyond maxReading, and ends at slowAt
	ended    bool  // Read returns errUploadsFull
}

// limit is middleware that applies the limits to request bodies, once a handler reads them.
func (u *uploads) limit(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Body != nil && r.Body != http.NoBody {
			b := &body{ReadCloser: r.Body, uploads: u, request: r, control: http.NewResponseController(w)}
			// Set a deadline now, because net/http drains an unread body before a large response.
			b.setDeadline(time.Now().Add(maxPause))
			r.Body = b
			defer b.finish()
		}
		next.ServeHTTP(w, r)
	})
}

// spooledBody returns the body of r for a handler that writes it to a file. It is not charged to
// the memory budget.
func spooledBody(r *http.Request) io.Reader {
	if b, ok := r.Body.(*body); ok {
		b.spooled = true
	}
	return r.Body
}

func (b *body) Read(p []byte) (n int, err error) {
	u := b.uploads
	u.mu.Lock()
	defer u.mu.Unlock()
	if err := b.checkSize(); err != nil {
		return 0, err
	}
	if b.slowAt.IsZero() {
		b.slowAt = time.Now().Add(slowUpload)
	}
	u.freeConnection()
	b.surplus = false
	u.reading = append(u.reading, b)
	defer b.unlist()

	b.awaitMemory()
	if !b.ended {
		b.setDeadline(time.Now().Add(maxPause))
		u.unlocked(func() { n, err = b.ReadCloser.Read(p) })
	}
	if b.surplus && b.isSlow() {
		b.end()
	}
	if b.ended {
		return 0, errUploadsFull
	}

	if b.received%smallBody+int64(n) >= smallBody {
		b.slowAt = time.Now().Add(slowUpload)
	}
	b.received += int64(n)
	if !b.spooled {
		b.size += int64(n)
		u.bytes += int64(n)
	}
	if errors.Is(err, io.EOF) {
		b.setDeadline(time.Time{}) // the deadline applies only to the body
	}
	return n, err
}

// checkSize applies maxBody. It refuses a declared length before the first byte is read. The caller
// must hold uploads.mu.
func (b *body) checkSize() error {
	size := max(b.request.ContentLength, b.size)
	if b.spooled || size <= smallBody || size <= b.uploads.maxBody() {
		return nil
	}
	return httpjson.Errorf(http.StatusRequestEntityTooLarge,
		"this server has memory for a body of only %d MiB, so the request had no effect: send a smaller body, use a server with more memory, or raise this one's limit (the lowest of --memory-limit, GOMEMLIMIT and the cgroup's)",
		b.uploads.maxBody()>>20)
}

// freeConnection applies maxReading before a body is added to u.reading. The caller must hold u.mu.
func (u *uploads) freeConnection() {
	surplus := len(u.reading) - u.maxReading
	if surplus < 0 {
		return
	}
	b := u.reading[surplus] // the earlier ones are already marked
	b.surplus = true
	b.setDeadline(b.slowAt)
	if surplus >= u.maxReading {
		u.reading[0].end()
	}
}

// isFull reports whether the memory budget is used up. The caller must hold u.mu.
func (u *uploads) isFull() bool {
	charged := u.bytes
	if u.overdrawn != nil {
		charged -= u.overdrawn.size
	}
	return charged >= u.maxBytes()
}

// unlocked calls f without u.mu, which the caller must hold.
func (u *uploads) unlocked(f func()) {
	u.mu.Unlock()
	defer u.mu.Lock()
	f()
}

// awaitMemory returns when b may grow, or has been ended. The caller must hold uploads.mu, which
// awaitMemory releases while it sleeps.
func (b *body) awaitMemory() {
	u := b.uploads
	for !b.ended && b.size > smallBody && u.isFull() {
		if u.overdrawn == nil || u.overdrawn == b {
			u.overdrawn = b
			return
		}
		if i := slices.IndexFunc(u.reading, (*body).wastesMemory); i >= 0 {
			u.reading[i].end()
		}

		start := time.Now()
		u.unlocked(func() { _ = retry.Sleep(b.request.Context(), memoryPoll) }) // checked below
		slept := time.Since(start)
		b.waited += slept
		b.slowAt = b.slowAt.Add(slept)
		if b.surplus || b.request.Context().Err() != nil || b.waited >= maxMemoryWait {
			b.end()
		}
	}
}

// isSlow reports whether b has missed slowUpload. The caller must hold uploads.mu.
func (b *body) isSlow() bool { return !time.Now().Before(b.slowAt) }

// wastesMemory reports whether b holds memory for a slow client. The caller must hold uploads.mu.
func (b *body) wastesMemory() bool { return b.size > smallBody && b.isSlow() }

// end makes the current and all further reads fail. The caller must hold uploads.mu.
func (b *body) end() {
	b.ended = true
	b.setDeadline(time.Now())
	b.unlist()
}

// unlist removes b from uploads.reading. The caller must hold uploads.mu.
func (b *body) unlist() {
	b.uploads.reading = slices.DeleteFunc(b.uploads.reading, func(x *body) bool { return x == b })
}

// finish returns the memory of b after its handler has ended.
func (b *body) finish() {
	b.request.Body = b.ReadCloser
	u := b.uploads
	u.mu.Lock()
	defer u.mu.Unlock()
	u.bytes -= b.size
	if u.overdrawn == b {
		u.overdrawn = nil
	}
}

// setDeadline sets the deadline for the next read, if the connection supports deadlines.
func (b *body) setDeadline(until time.Time) { _ = b.control.SetReadDeadline(until) }
